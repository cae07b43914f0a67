internal import CThreadNumber
package import Synchronization

/// Epoch-based reclamation (Fraser, "Practical lock-freedom", 2004), which lets threads read the near cache without locks or reference
/// counting while writers remove entries.
///
/// A reader writes the current epoch into its thread's cache line, reads, and then clears the line. A writer tags each entry that it
/// unlinks with the current epoch, and destroys the entry once every active reader has a later epoch.
package struct NearReaders {
    package typealias ReaderSlot = UnsafeMutablePointer<Atomic<UInt64>>

    private static let slotCount = 128
    /// Each reader gets two cache lines, because CPUs prefetch them in pairs.
    private static let slotBytes = 128

    /// The memory of one cache line per reader, followed by a line that holds the current epoch.
    private let base: UnsafeMutableRawPointer

    init() {
        base = .allocate(byteCount: (Self.slotCount + 1) * Self.slotBytes, alignment: Self.slotBytes)
        for number in 0..<Self.slotCount { slot(number).initialize(to: Atomic(0)) }
        epoch.initialize(to: Atomic(1))
    }

    func destroy() { base.deallocate() }

    @inline(__always)
    private func slot(_ number: Int) -> ReaderSlot { (base + number &* Self.slotBytes).assumingMemoryBound(to: Atomic<UInt64>.self) }

    @inline(__always)
    private var epoch: ReaderSlot { slot(Self.slotCount) }

    /// Begins a read. Every entry that this thread can reach stays alive until the thread calls ``leave(_:)``. In between, the thread must
    /// not suspend or run user code, except to copy a value.
    /// - Returns: `nil` if another thread is using this thread's cache line. The caller must then take a lock instead.
    @inline(__always)
    package func enter() -> ReaderSlot? {
        let line = slot(Int(truncatingIfNeeded: peercache_thread_number()) & (Self.slotCount &- 1))
        let seen = epoch.pointee.load(ordering: .acquiring)
        // This pairs with the fence in `advance`. Either the writer sees that this reader is active, or this reader sees the table without
        // the entries that the writer has unlinked.
        guard line.pointee.compareExchange(expected: 0, desired: seen, ordering: .sequentiallyConsistent).exchanged else { return nil }
        #if !arch(x86_64)
        atomicMemoryFence(ordering: .sequentiallyConsistent)  // On other architectures, the exchange alone may not order later loads.
        #endif
        return line
    }

    /// Ends a read. The fence stops the optimiser from delaying the caller's retain of the value until after the read has ended. By then, a
    /// writer may have freed the value. A releasing store alone does not prevent that reordering.
    @inline(__always)
    package func leave(_ line: ReaderSlot) {
        atomicMemoryFence(ordering: .releasing)
        line.pointee.store(0, ordering: .relaxed)
    }

    var currentEpoch: UInt64 { epoch.pointee.load(ordering: .relaxed) }

    /// Begins a new epoch, in O(threads that have ever read).
    /// - Returns: The oldest epoch still in use. No reader can see anything that was unlinked in an earlier epoch.
    func advance() -> UInt64 {
        var oldest = epoch.pointee.wrappingAdd(1, ordering: .sequentiallyConsistent).newValue
        atomicMemoryFence(ordering: .sequentiallyConsistent)
        // Thread n uses line n modulo `slotCount`, so with few threads most lines have never been used and can be skipped.
        for number in 0..<min(Self.slotCount, Int(peercache_thread_count()) + 1) {
            let seen = slot(number).pointee.load(ordering: .acquiring)
            if seen != 0 { oldest = min(oldest, seen) }
        }
        return oldest
    }
}
