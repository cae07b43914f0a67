internal import CPeerCacheHeap
internal import Synchronization

/// Returns the allocator's free memory to the system while the near cache's loan changes.
///
/// glibc keeps freed memory in the arena of the thread that allocated it. If another thread fills the near cache next time, the process
/// would hold the near cache's memory twice. Trimming visits all free blocks, so it is not done while the loan is steady.
final class HeapTrimmer: Sendable {
    /// The heap is trimmed whenever the borrowed memory has grown or shrunk by this part of the largest loan.
    private static let stepDivisor = 4

    private let stepBytes: Int
    private let trim: @Sendable () -> Void
    private let borrowedBytesAtLastTrim = Atomic(0)

    init(loanBytesMax: Int, trim: @escaping @Sendable () -> Void = { peercache_trim_heap() }) {
        self.stepBytes = loanBytesMax / Self.stepDivisor
        self.trim = trim
    }

    func update(borrowedBytes: Int) {
        let change = borrowedBytes - borrowedBytesAtLastTrim.load(ordering: .relaxed)
        guard abs(change) > stepBytes else { return }
        borrowedBytesAtLastTrim.store(borrowedBytes, ordering: .relaxed)
        trim()
    }
}
