import PeerCacheTestTraits
import Synchronization
import Testing

@testable import PeerCacheEngine

/// Tests when the heap is trimmed. The `footprint` benchmark measures the effect on a process.
@Suite(.parallel) struct HeapTrimmerTests {
    private func trimCount(borrowing amounts: [Int]) -> Int {
        let count = Mutex(0)
        let trimmer = HeapTrimmer(loanBytesMax: 1_000) { count.withLock { $0 += 1 } }
        for amount in amounts {
            trimmer.update(borrowedBytes: amount)
        }
        return count.withLock { $0 }
    }

    @Test func unusedLoanNeverTrims() {
        #expect(trimCount(borrowing: [0, 0, 0]) == 0)
    }

    @Test func steadyLoanTrimsOnlyWhenItBegins() {
        #expect(trimCount(borrowing: [900, 1_000, 800, 1_000, 800]) == 1)
    }

    @Test func loanThatEndsInSmallStepsTrimsSeveralTimes() {
        let amounts = Array(stride(from: 1_000, through: 0, by: -100))
        #expect(trimCount(borrowing: amounts) == 4)
    }
}
