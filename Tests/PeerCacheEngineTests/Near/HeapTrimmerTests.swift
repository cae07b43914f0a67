import PeerCacheCore
import PeerCacheTestTraits
import Synchronization
import Testing

@testable import PeerCacheEngine

/// Tests when the heap is trimmed and when the loan may grow. The `footprint` benchmark measures the effect on a process.
@Suite(.parallel) struct HeapTrimmerTests {
    private static let tick = TimeSpan.milliseconds(100)
    /// A step is 200 bytes, and the loan can grow by 400 bytes between two trims.
    private static let wholeLoan = 1_200

    private struct Run {
        /// The indices of the ticks that trimmed the heap.
        var trims: [Int] = []
        /// The memory that was borrowed at each tick.
        var borrowed: [Int] = []
    }

    /// Runs one tick for each amount. Before the tick, the near cache borrows as much of the amount as the previous tick allowed.
    private func run(wanting amounts: [Int], trimDuration: TimeSpan = .zero) -> Run {
        let clock = Mutex(MonotonicTime.zero)
        let run = Mutex(Run())
        let trimmer = HeapTrimmer(
            loanBytesMax: Self.wholeLoan,
            now: { clock.withLock { $0 } },
            trimHeap: {
                run.withLock { $0.trims.append($0.borrowed.count) }
                clock.withLock { $0 += trimDuration }
            }
        )
        var allowed = trimmer.allowedLoanBytes
        for amount in amounts {
            let borrowed = min(amount, allowed)
            if trimmer.isTrimDue(borrowedBytes: borrowed) {
                trimmer.trim(borrowedBytes: borrowed)
            }
            allowed = trimmer.allowedLoanBytes
            run.withLock { $0.borrowed.append(borrowed) }
            clock.withLock { $0 += Self.tick }
        }
        return run.withLock { $0 }
    }

    private func wholeLoan(forTicks count: Int) -> [Int] {
        Array(repeating: Self.wholeLoan, count: count)
    }

    @Test func unusedLoanNeverTrims() {
        #expect(run(wanting: [0, 0, 0]).trims == [])
    }

    @Test func loanGrowsByAThirdBetweenTrims() {
        let result = run(wanting: Array(repeating: 2 * Self.wholeLoan, count: 5))
        #expect(result.borrowed == [400, 800, 1_200, 1_200, 1_200])
        #expect(result.trims == [0, 1, 2])
    }

    @Test func steadyLoanTrimsOnlyWhenItBegins() {
        #expect(run(wanting: [400, 600, 200, 600, 200]).trims == [0])
    }

    @Test(arguments: [TimeSpan.zero, .milliseconds(200)])
    func shrinkingLoanIsTrimmedAtEveryStep(trimDuration: TimeSpan) {
        let amounts = wholeLoan(forTicks: 100) + [999, 798, 597, 396, 195, 0]
        let result = run(wanting: amounts, trimDuration: trimDuration)
        #expect(result.borrowed[99] == Self.wholeLoan)
        #expect(result.trims.filter { $0 >= 100 } == [100, 101, 102, 103, 104])
    }

    @Test func quickTrimDelaysTheLoanByOneTick() {
        #expect(run(wanting: wholeLoan(forTicks: 5), trimDuration: .milliseconds(1)).borrowed == [400, 400, 800, 800, 1_200])
    }

    @Test func loanGrowsAgainAfterTwentyTimesTheDurationOfTheTrim() {
        let result = run(wanting: wholeLoan(forTicks: 30), trimDuration: Self.tick)
        #expect(result.borrowed == Array(repeating: 400, count: 20) + Array(repeating: 800, count: 10))
    }

    /// Each pair of trims takes as long as one tick, and their waits add up.
    @Test func slowTrimsOfASwingingLoanTakeATwentiethOfTheTime() {
        let amounts = (0..<50).map { $0.isMultiple(of: 2) ? Self.wholeLoan : 0 }
        #expect(run(wanting: amounts, trimDuration: .milliseconds(50)).trims == [0, 1, 20, 21, 40, 41])
    }

    /// The wait includes the trim, so 50 seconds or 500 ticks remain. The loan grows in the tick after those.
    @Test func oneTrimDelaysTheLoanByAMinuteAtMost() {
        #expect(run(wanting: wholeLoan(forTicks: 600), trimDuration: .seconds(10)).trims == [0, 501])
    }
}
