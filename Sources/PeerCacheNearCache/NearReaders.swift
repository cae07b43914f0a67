internal import CPeerCacheThreadNumber
package import Synchronization

/// Epoch-based reclamation (Fraser, "Practical lock-freedom", 2004), which lets threads read the near cache without locks or reference
/// counting while writers remove entries.
///
/// Each thread has a slot. A reader stores the current epoch in its slot, reads the entry, and then clears the slot. A writer that unlinks
/// an entry notes the current epoch. The entry is destroyed when all active readers are in a later epoch.
package struct NearReaders {
    package typealias ReaderSlot = UnsafeMutablePointer<Atomic<UInt64>>

    private static let slotCount = 128
    /// Each slot takes up two cache lines, because CPUs prefetch cache lines in pairs.
    private static let slotBytes = 128

    /// Points to the readers' slots. One more slot follows them and holds the current epoch.
    private let base: UnsafeMutableRawPointer

    init() {
        base = .allocate(byteCount: (Self.slotCount + 1) * Self.slotBytes, alignment: Self.slotBytes)
        for number in 0..<Self.slotCount {
            slot(number).initialize(to: Atomic(0))
        }
        epoch.initialize(to: Atomic(1))
    }

    func destroy() {
        base.deallocate()
    }

    private func slot(_ number: Int) -> ReaderSlot {
        (base + number &* Self.slotBytes).assumingMemoryBound(to: Atomic<UInt64>.self)
    }

    private var epoch: ReaderSlot { slot(Self.slotCount) }

    /// Begins a read. Every entry that this thread can reach stays alive until the thread calls ``leave(_:)``. In between, the thread must
    /// not suspend or run user code, except to copy a value.
    /// - Returns: `nil` if another thread shares this thread's slot and is using it. The caller must then take a lock instead.
    package func enter() -> ReaderSlot? {
        let threadNumber = Int(truncatingIfNeeded: peercache_thread_number())
        let readerSlot = slot(threadNumber & (Self.slotCount &- 1))
        let readerEpoch = epoch.pointee.load(ordering: .acquiring)
        // This pairs with the fence in `advance`. Either the writer sees that this reader is active, or this reader sees that the writer's
        // entries have been unlinked.
        let attempt = readerSlot.pointee.compareExchange(expected: 0, desired: readerEpoch, ordering: .sequentiallyConsistent)
        guard attempt.exchanged else { return nil }
        #if !arch(x86_64)
        atomicMemoryFence(ordering: .sequentiallyConsistent)  // On other architectures, the exchange alone may not order later loads.
        #endif
        return readerSlot
    }

    /// Ends a read. The caller retains the value during the read. Without the fence, the optimiser could move that retain past the end of
    /// the read, when a writer may already have freed the value. A releasing store alone does not prevent this reordering.
    package func leave(_ readerSlot: ReaderSlot) {
        atomicMemoryFence(ordering: .releasing)
        readerSlot.pointee.store(0, ordering: .relaxed)
    }

    var currentEpoch: UInt64 { epoch.pointee.load(ordering: .relaxed) }

    /// Begins a new epoch, in O(threads that have ever read).
    /// - Returns: The oldest epoch still in use. No reader can see anything that was unlinked in an earlier epoch.
    func advance() -> UInt64 {
        var oldest = epoch.pointee.wrappingAdd(1, ordering: .sequentiallyConsistent).newValue
        atomicMemoryFence(ordering: .sequentiallyConsistent)
        // Thread n uses slot n modulo `slotCount`. Slots beyond the number of threads have never been used, so they are skipped.
        // Thread numbers start at 1, so the highest one equals the count.
        let usedSlots = min(Self.slotCount, Int(peercache_thread_count()) + 1)
        for number in 0..<usedSlots {
            let readerEpoch = slot(number).pointee.load(ordering: .acquiring)
            if readerEpoch != 0 {
                oldest = min(oldest, readerEpoch)
            }
        }
        return oldest
    }
}
