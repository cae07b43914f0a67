internal import PeerCacheCore
internal import Synchronization

/// Destroys removed entries once no lock-free reader can see them (see ``NearReaders``).
extension NearStore {
    /// Removed entries cannot be freed while a reader may still see them. If their total cost exceeds `costMax / retiredCostDivisor`, a
    /// writer yields the CPU so that the readers can finish. The writer yields at most this many times.
    private static let waitsMax = 32
    private static let retiredCostDivisor = 16

    /// Destroys unlinked entries. Entries that a reader may still see are queued, and a later call destroys them. The caller must not hold
    /// a lock, because destroying an entry may run user code in `deinit`.
    /// - Parameter mayWait: Whether the caller may block briefly. Pass `false` on an event loop.
    func retire(_ retired: NearRetired, mayWait: Bool = true) {
        if !retired.isEmpty {
            self.retired.withLock { $0.append((readers.currentEpoch, retired)) }
            retiredCost.add(retired.cost, ordering: .relaxed)
            isRetiredEmpty.store(false, ordering: .relaxed)
        }
        if isRetiredEmpty.load(ordering: .relaxed) {
            return
        }
        reclaim()
        guard mayWait else { return }

        let retiredCostMax = limits.costMax / Self.retiredCostDivisor
        var waits = 0
        while waits < Self.waitsMax, retiredCost.load(ordering: .relaxed) > retiredCostMax {
            waits += 1
            NearLock.yield()
            reclaim()
        }
    }

    /// Destroys the entries that readers could still see when they were removed. Call this regularly, because no write may follow.
    package func releaseRetired() {
        retire(NearRetired(), mayWait: false)
    }

    private func reclaim() {
        let free = self.retired.withLock { pending in
            guard !pending.isEmpty else { return [NearRetired]() }
            let oldest = readers.advance()
            // The list is sorted by epoch, because each epoch was read under this lock.
            let count = pending.firstIndex { $0.epoch >= oldest } ?? pending.count
            let free = pending.prefix(count).map(\.retired)
            pending.removeFirst(count)
            if pending.isEmpty {
                isRetiredEmpty.store(true, ordering: .relaxed)
            }
            return free
        }
        for retired in free {
            retiredCost.subtract(retired.cost, ordering: .relaxed)
            retired.destroy()
        }
    }
}
