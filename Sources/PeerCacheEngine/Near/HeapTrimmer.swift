internal import CPeerCacheHeap

/// Returns the allocator's free memory to the system while the near cache's loan changes.
///
/// glibc keeps freed memory in the arena of the thread that allocated it. If another thread fills the near cache next time, the process
/// would hold the near cache's memory twice. Trimming visits all free blocks, so it is not done while the loan is steady.
///
/// A trim can pause threads that allocate, but postponing it would let the process grow. So the loan waits instead: for a while,
/// it stays at or below its size at the last trim. Only a shrinking loan is then trimmed, which takes five more trims at most.
final class HeapTrimmer: Sendable {
    /// The heap is trimmed whenever the borrowed memory has grown or shrunk by more than a step: this part of the largest loan.
    private static let stepDivisor = 6
    /// The loan can exceed its size at the last trim by this part of the largest loan. Otherwise, a busy thread could fill the whole loan
    /// between two ticks. The part must exceed a step by the size of the largest near-cache entry, or no trim might ever become due.
    private static let growthDivisor = 3
    /// Each trim adds this multiple of its duration to the wait.
    private static let waitPerDuration = 20
    /// The most that one trim adds to the wait. The process may have been suspended during the trim. Trims that really take
    /// more than three seconds can therefore take more than a twentieth of the time.
    private static let waitPerTrimMax = TimeSpan.seconds(60)

    private struct State {
        var borrowedBytesAtLastTrim = 0
        var growthAllowedAt = MonotonicTime.distantPast
    }

    private let loanBytesMax: Int
    private let now: @Sendable () -> MonotonicTime
    private let trimHeap: @Sendable () -> Void
    private let state = Lock(State())

    init(
        loanBytesMax: Int,
        now: @escaping @Sendable () -> MonotonicTime = { ClusterClock.monotonicNow },
        trimHeap: @escaping @Sendable () -> Void = { peercache_trim_heap() }
    ) {
        self.loanBytesMax = loanBytesMax
        self.now = now
        self.trimHeap = trimHeap
    }

    /// The most that the near cache may borrow at present.
    var allowedLoanBytes: Int {
        state.withLock { state in
            let isWaiting = now() < state.growthAllowedAt
            let growthBytes = isWaiting ? 0 : loanBytesMax / Self.growthDivisor
            return min(state.borrowedBytesAtLastTrim + growthBytes, loanBytesMax)
        }
    }

    func isTrimDue(borrowedBytes: Int) -> Bool {
        let change = state.withLock { abs(borrowedBytes - $0.borrowedBytesAtLastTrim) }
        return change > loanBytesMax / Self.stepDivisor
    }

    func trim(borrowedBytes: Int) {
        let start = now()
        trimHeap()
        let duration = now() - start

        let wait = min(duration * Self.waitPerDuration, Self.waitPerTrimMax)
        state.withLock { state in
            state.borrowedBytesAtLastTrim = borrowedBytes
            state.growthAllowedAt = max(state.growthAllowedAt, start) + wait
        }
    }
}
