import PeerCacheHistories
import PeerCacheTestTraits
import Testing

@Suite(.parallel) struct LinearizabilityTests {
    /// Write 1 has ended at 10 ms, and write 2 runs from 20 ms to 90 ms.
    private func isLinearizable(_ reads: [(interval: ClosedRange<Int>, number: Int)], secondWrite: Call.Outcome = .succeeded) -> Bool {
        var check = Linearizability()
        check.addWrite(HistoryFixture.call(.write, on: 0, 0...10), number: 1)
        check.addWrite(HistoryFixture.call(.write, on: 0, 20...90, secondWrite), number: 2)
        for read in reads {
            check.addRead(HistoryFixture.call(.read, on: 1, read.interval), returning: read.number)
        }
        return check.violation() == nil
    }

    @Test func readsDuringAWriteMustNotGoBack() {
        #expect(isLinearizable([(30...40, 1), (50...60, 2)]))
        #expect(!isLinearizable([(30...40, 2), (50...60, 1)]))
    }

    @Test func onlyAnAcknowledgedWriteBindsLaterReads() {
        #expect(!isLinearizable([(100...110, 1)]))
        #expect(isLinearizable([(100...110, 1), (120...130, 2)], secondWrite: .unfinished))
    }

    @Test func readMustNotPrecedeItsWrite() {
        #expect(!isLinearizable([(11...12, 2)]))
    }
}
