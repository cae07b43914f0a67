import PeerCacheSimulation
import Testing
import PeerCacheTestTraits

@Suite(.parallel) struct RegisterHistoryTests {
    @Test func checkerRecognizesLinearizableHistories() {
        typealias Event = RegisterHistory.Event
        func history(_ events: Event...) -> RegisterHistory {
            var history = RegisterHistory()
            history.events = events
            return history
        }
        let write1 = Event(.write(1), start: 0, end: 10)
        let write2 = Event(.write(2), start: 20, end: 30)
        #expect(history(write1, write2, Event(.read(2), start: 40, end: 50)).isLinearizable)
        #expect(!history(write1, write2, Event(.read(1), start: 40, end: 50)).isLinearizable)
        #expect(history(write1, write2, Event(.read(1), start: 25, end: 50)).isLinearizable)
        // After one read has returned the new value, a later read must not return the old value.
        let long = Event(.write(2), start: 20, end: 90)
        #expect(!history(write1, long, Event(.read(2), start: 40, end: 50), Event(.read(1), start: 60, end: 70)).isLinearizable)
        // A removal counts as a write. An unanswered removal may take effect at any later time.
        let removal = Event(.write(nil), start: 20, end: 30)
        #expect(!history(write1, removal, Event(.read(1), start: 40, end: 50)).isLinearizable)
        let unknown = Event(.write(nil), start: 20, end: .max)
        #expect(history(write1, unknown, Event(.read(1), start: 40, end: 50)).isLinearizable)
        // A read must not return a value that was never written.
        #expect(!history(write1, Event(.read(7), start: 40, end: 50)).isLinearizable)
    }
}
