import PeerCacheCore
import PeerCacheTestTraits
import Synchronization
import Testing

@testable import PeerCacheEngine

/// Tests when the heap is trimmed. The `footprint` benchmark measures the effect on a process.
@Suite(.parallel) struct HeapTrimmerTests {
    /// Updates a trimmer every 100 ms, and returns the times of its trims in milliseconds.
    private func trimTimes(borrowing amounts: [Int], trimDuration: TimeSpan = .milliseconds(1)) -> [Int64] {
        let now = Mutex(MonotonicTime.zero)
        let times = Mutex<[Int64]>([])
        let trimmer = HeapTrimmer(loanBytesMax: 1_000) {
            let time = now.withLock { $0.milliseconds }
            times.withLock { $0.append(time) }
            return trimDuration
        }
        for amount in amounts {
            trimmer.update(borrowedBytes: amount, now: now.withLock { $0 })
            now.withLock { $0 += .milliseconds(100) }
        }
        return times.withLock { $0 }
    }

    @Test func unusedLoanNeverTrims() {
        #expect(trimTimes(borrowing: [0, 0, 0]) == [])
    }

    @Test func steadyLoanTrimsOnlyWhenItBegins() {
        #expect(trimTimes(borrowing: [900, 1_000, 800, 1_000, 800]) == [0])
    }

    @Test func loanThatEndsInSmallStepsTrimsSeveralTimes() {
        let amounts = Array(stride(from: 1_000, through: 0, by: -100))
        #expect(trimTimes(borrowing: amounts) == [0, 300, 600, 900])
    }

    @Test func quickTrimsAreNotDelayed() {
        #expect(trimTimes(borrowing: [1_000, 0, 1_000]) == [0, 100, 200])
    }

    @Test func slowTrimsTakeATwentiethOfTheTime() {
        let amounts = (0..<30).map { $0.isMultiple(of: 2) ? 1_000 : 0 }
        #expect(trimTimes(borrowing: amounts, trimDuration: .milliseconds(50)) == [0, 1_000, 2_000])
    }

    @Test func trimStaysDueIfLoanReturnsToItsEarlierSize() {
        let amounts = [1_000, 0] + Array(repeating: 1_000, count: 30)
        #expect(trimTimes(borrowing: amounts, trimDuration: .milliseconds(50)) == [0, 1_000])
    }
}
