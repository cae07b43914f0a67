internal import CPeerCacheHeap

/// Returns the allocator's free memory to the system while the near cache's loan changes.
///
/// glibc keeps freed memory in the arena of the thread that allocated it. If another thread fills the near cache next time, the process
/// would hold the near cache's memory twice. Trimming visits all free blocks, so it is not done while the loan is steady.
final class HeapTrimmer: Sendable {
    /// A trim is due whenever the borrowed memory has grown or shrunk by this part of the largest loan.
    private static let stepDivisor = 4
    /// A trim can pause threads that allocate, so the next one starts no sooner than this multiple of its duration. A fixed interval would
    /// be too short for a large heap, and would delay the cheap trims of a small one until the process has grown.
    private static let intervalPerDuration = 20

    private struct State {
        var borrowedBytesAtLastStep = 0
        /// A trim stays due even if the loan returns to its earlier size, because another thread may have refilled the near cache.
        var isTrimDue = false
        var nextTrimAllowedAt = MonotonicTime.distantPast
    }

    private let stepBytes: Int
    private let trim: @Sendable () -> TimeSpan
    private let state = Lock(State())

    /// - Parameter trim: Trims the heap, and returns how long that took.
    init(loanBytesMax: Int, trim: @escaping @Sendable () -> TimeSpan = HeapTrimmer.trimHeap) {
        self.stepBytes = loanBytesMax / Self.stepDivisor
        self.trim = trim
    }

    func update(borrowedBytes: Int, now: MonotonicTime) {
        state.withLock { state in
            if abs(borrowedBytes - state.borrowedBytesAtLastStep) > stepBytes {
                state.borrowedBytesAtLastStep = borrowedBytes
                state.isTrimDue = true
            }
            guard state.isTrimDue, now >= state.nextTrimAllowedAt else { return }
            let duration = trim()
            state.isTrimDue = false
            state.nextTrimAllowedAt = now + duration * Self.intervalPerDuration
        }
    }

    private static func trimHeap() -> TimeSpan {
        let start = ClusterClock.monotonicNow
        peercache_trim_heap()
        return ClusterClock.monotonicNow - start
    }
}
