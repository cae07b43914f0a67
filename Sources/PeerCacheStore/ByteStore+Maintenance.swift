package import PeerCacheCore
internal import Synchronization

/// The background work of a store: expiry, enforcing a lowered limit, and dropping tombstones and cleared entries.
extension ByteStore {
    /// The progress that ``sweep(now:bytesMax:)`` keeps between calls.
    struct SweepState: Sendable {
        /// The shard that the sweep visits next, either to enforce a lowered limit or to collect tombstones.
        var nextShard = 0
        /// A *pass* visits all shards to drop cleared entries. `clearCountAtPassStart` is the value of ``ByteStore/clearCount`` when the
        /// current pass began. It is copied to `clearCountSwept` when the pass completes.
        var clearCountAtPassStart = 0
        var clearCountSwept = 0
        /// The shard that the current pass has reached. The pass is complete at ``ByteStore/shardCount``.
        var clearingShard = Int.max
        /// Whether the pass has yet to begin its work in `clearingShard`.
        var isAtShardStart = false
    }

    private static let dropsPerLock = 64
    private static let scansPerLock = 1024
    /// The most work that a write does before it is refused.
    private static let expiriesPerRefusal = 256
    private static let sweptBytesPerRefusal = 256 << 10

    /// Drops up to `entriesMax` expired entries and returns their number. It visits the shards round-robin, and drops at most 64 entries
    /// each time it holds a lock. Call it regularly, so that an idle store also frees memory.
    package func expire(now: Tick, entriesMax: Int) -> Int {
        var dropped = 0
        // The work is done when every shard in a row has had nothing left to expire.
        var idleShards = 0
        while idleShards < shardCount, dropped < entriesMax {
            let hand = expiryHand.wrappingAdd(1, ordering: .relaxed).oldValue
            let dropsMax = min(Self.dropsPerLock, entriesMax - dropped)
            let progress = shard(atCursor: hand).pointee.withLock { shard in
                guard shard.wheel.isBehind(now) else {
                    return Shard.SweepProgress(isComplete: true)
                }
                return shard.expire(now: now, dropsMax: dropsMax, scanMax: Self.scansPerLock)
            }
            dropped += progress.dropped
            idleShards = progress.isComplete ? idleShards + 1 : 0
        }
        return dropped
    }

    /// Performs background maintenance until about `bytesMax` bytes have been dropped or examined, and returns whether work remains. First
    /// it resizes the eviction policy's tables. If the limit was lowered, it then evicts the excess. Next it drops the oldest tombstones if
    /// tombstones exceed 5 % of the limit. Finally it drops the entries of cleared caches.
    package func sweep(now: Tick, bytesMax: Int) -> Bool {
        sweepState.withLock { state in
            var bytesLeft = bytesMax
            if resizePolicyTables(&bytesLeft) {
                return true
            }
            if shrink(&state, &bytesLeft) {
                return true
            }
            if collectTombstones(&state, &bytesLeft) {
                return true
            }
            return dropCleared(&state, &bytesLeft)
        }
    }

    /// Drops some of the expired and cleared entries without waiting for the background maintenance.
    func dropDeadEntries(now: Tick) {
        _ = expire(now: now, entriesMax: Self.expiriesPerRefusal)
        sweepState.withLock { state in
            var bytesLeft = Self.sweptBytesPerRefusal
            _ = dropCleared(&state, &bytesLeft)
        }
    }

    /// Changes the memory limit. The new limit applies to allocations immediately, and ``sweep(now:bytesMax:)`` frees any excess later. The
    /// store has a minimum limit of 1 to 8 MiB, depending on its initial limit. The minimum is also at least 64 KiB per shard.
    package func setLimit(_ bytes: Int) {
        let isLower = bytes < shared.budget.pointee.limit
        shared.budget.pointee.setLimit(max(minimumLimit, bytes))
        if isLower {
            for number in 0..<shardCount {
                lockedShards[number].withLock { $0.order.resetSizeEstimate() }
            }
        }
    }

    /// The bytes by which the store can grow before it evicts, including its free pages.
    package var unusedBytes: Int {
        let freePageBytes = shared.arena.pointee.pageCounts.free * Arena.pageCharge
        return max(0, shared.budget.pointee.limit - shared.budget.pointee.usedBytes + freePageBytes)
    }

    /// Returns free pages to the system until the store occupies `bytes` less than its limit, or has no free page left.
    /// - Parameter bytesMax: The most to release in this call.
    package func releaseFreePages(toLeave bytes: Int, bytesMax: Int) {
        let headroom = shared.budget.pointee.limit - shared.budget.pointee.usedBytes
        _ = shared.arena.pointee.trim(shared.budget.pointee, for: min(bytes, headroom + bytesMax))
    }

    /// Turns some of the gaps that removed entries have left into free pages. It stops at the first shard that frees a page, and
    /// takes O(entries in that shard).
    package func compact() {
        for number in 0..<shardCount {
            let didFreePage = lockedShards[number].withLock { $0.shouldCompact && $0.compact() }
            if didFreePage {
                return
            }
        }
    }

    /// The store's statistics. Collecting them takes O(shards × caches) and locks one shard at a time.
    package var memory: StoreStatistics {
        var memory = StoreStatistics()
        memory.limit = shared.budget.pointee.limit
        memory.usedBytes = shared.budget.pointee.usedBytes
        for cache in 0..<UInt16(shared.caches.pointee.count) {
            memory.entryBytes += usage(of: CacheIndex(cache)).bytes
        }
        for number in 0..<shardCount {
            let (counts, slots) = lockedShards[number].withLock { ($0.counts, $0.slots.storedCount) }
            memory.entries += counts.entries - counts.tombstones
            memory.tombstones += counts.tombstones
            memory.storedSlots += slots
            memory.evictions += counts.evictions
            memory.expiries += counts.expiries
            memory.collectedTombstones += counts.collectedTombstones
            memory.droppedValues.add(counts.droppedValues)
        }
        return memory
    }

    // MARK: Sweep phases, each of which returns whether it has work left

    /// Returns pages to the system until the store is within its limit. It starts with free pages, and then evicts round-robin.
    private func shrink(_ state: inout SweepState, _ bytesLeft: inout Int) -> Bool {
        var idleShards = 0
        while shared.budget.pointee.isExceeded, idleShards < shardCount {
            let trimmedPages = shared.arena.pointee.trim(shared.budget.pointee)
            if trimmedPages > 0 {
                continue
            }
            if bytesLeft <= 0 {
                return true
            }
            let progress = shard(atCursor: state.nextShard).pointee.withLock { $0.freePages(1, dropsMax: Self.dropsPerLock) }
            let isIdle = progress.dropped == 0 && progress.pages == 0
            idleShards = isIdle ? idleShards + 1 : 0
            bytesLeft -= progress.bytes
            state.nextShard &+= 1
        }
        return false
    }

    private func collectTombstones(_ state: inout SweepState, _ bytesLeft: inout Int) -> Bool {
        var idleShards = 0
        while shared.budget.pointee.hasTooManyTombstones, idleShards < shardCount {
            if bytesLeft <= 0 {
                return true
            }
            let progress = shard(atCursor: state.nextShard).pointee.withLock { $0.collectTombstones(dropsMax: Self.dropsPerLock) }
            idleShards = progress.dropped == 0 ? idleShards + 1 : 0
            bytesLeft -= progress.bytes
            state.nextShard &+= 1
        }
        return false
    }

    /// Shrinks oversized frequency sketches. If a sketch could not grow for lack of memory, this evicts values and tries again.
    private func resizePolicyTables(_ bytesLeft: inout Int) -> Bool {
        for number in 0..<shardCount {
            while true {
                let step = resizeTables(ofShard: number)
                if step == .notNeeded {
                    break
                }
                if bytesLeft <= 0 {
                    return true
                }
                bytesLeft -= Arena.pageBytes
                if step == .resized {
                    continue
                }
                if shared.budget.pointee.isExceeded {
                    break  // Sketches will shrink as values are evicted.
                }
                let freedPages = freePages(1, from: number, except: nil).pages
                guard freedPages > 0 else { return false }
                // Small sketches and removal cause tables live on the heap. Decommit the freed pages, so that the budget has room for them.
                _ = shared.arena.pointee.trim(shared.budget.pointee, for: BudgetedMemory.heapCharge(LineTable.pieceBytes))
            }
        }
        return false
    }

    private enum ResizeStep {
        case notNeeded
        case resized
        case memoryRefused
    }

    private func resizeTables(ofShard number: Int) -> ResizeStep {
        lockedShards[number].withLock { shard in
            guard shard.order.isResizeDue else { return .notNeeded }
            let isGranted = shard.order.resize(BudgetedMemory(shared))
            return isGranted ? .resized : .memoryRefused
        }
    }

    /// Drops cleared entries. One pass over all shards is enough after each clear, because a shard that the pass has visited cannot receive
    /// a cleared entry afterwards. Every write checks the cache's watermark while it holds the shard's lock.
    private func dropCleared(_ state: inout SweepState, _ bytesLeft: inout Int) -> Bool {
        let currentClearCount = clearCount.load(ordering: .acquiring)
        if state.clearCountAtPassStart != currentClearCount {  // Restart, because this pass may have skipped newly cleared entries.
            state.clearCountAtPassStart = currentClearCount
            state.clearingShard = 0
            state.isAtShardStart = true
        }
        while state.clearCountSwept != currentClearCount {
            if bytesLeft <= 0 {
                return true
            }
            let isAtShardStart = state.isAtShardStart
            let bytesMax = bytesLeft
            let progress = lockedShards[state.clearingShard].withLock { shard in
                if isAtShardStart {
                    shard.startClearing()
                }
                return shard.dropCleared(scanMax: Self.scansPerLock, bytesMax: bytesMax)
            }
            let keptEntries = progress.examined - progress.dropped
            bytesLeft -= progress.bytes + keptEntries * EntryRef.bytes
            state.isAtShardStart = progress.isComplete
            guard progress.isComplete else { continue }
            state.clearingShard += 1
            if state.clearingShard == shardCount {
                state.clearCountSwept = currentClearCount
            }
        }
        return false
    }
}
