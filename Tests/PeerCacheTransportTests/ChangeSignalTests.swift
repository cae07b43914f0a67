import PeerCacheCore
import Testing

@testable import PeerCacheTransport
import PeerCacheTestTraits

@Suite(.realTime, .timeLimit(.minutes(1))) struct ChangeSignalTests {
    private final class Level: Sendable {
        private let value = Lock(0)
        var now: Int { value.withLock { $0 } }

        func rise() {
            value.withLock { $0 += 1 }
        }
    }

    @Test func everyWaiterSeesItsConditionBecomeTrue() async {
        let changes = ChangeSignal()
        let level = Level()
        await withTaskGroup(of: Bool.self) { group in
            for wanted in 1...200 {
                group.addTask { await changes.wait { level.now >= wanted } }
            }
            // Notify without pausing, so that changes race with tasks that are starting to wait or waking up. No wake-up may be lost.
            for _ in 1...200 {
                level.rise()
                changes.notify()
                await Task.yield()
            }
            for await isMet in group {
                #expect(isMet)
            }
        }
    }

    @Test func waitReturnsFalseAtDeadline() async {
        let changes = ChangeSignal()
        #expect(await changes.wait(until: ClusterClock.monotonicNow + .milliseconds(1)) { false } == false)
        #expect(await changes.wait(until: .zero) { false } == false, "the deadline has passed")
        #expect(await changes.wait(until: .zero) { true })
    }

    @Test func waitReturnsFalseWhenCancelled() async {
        let changes = ChangeSignal()
        let checks = Level()
        let task = Task {
            await changes.wait {
                checks.rise()
                return false
            }
        }
        while checks.now == 0 {
            await Task.yield()
        }
        task.cancel()
        #expect(await task.value == false)
    }
}
