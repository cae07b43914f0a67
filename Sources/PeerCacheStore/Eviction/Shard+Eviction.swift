internal import CPeerCacheXXHash
internal import PeerCacheCore

/// Chooses and evicts entries, to make room for a write or to give pages to other shards.
extension Shard {
    // MARK: Room for a write

    enum AllocationResult {
        case ready
        /// The entry does not fit.
        case noRoom
        /// The writer must release the lock and take this step before it tries again.
        case interrupted(WriteStep)
    }

    /// Allocates the memory and index position for a write, evicting as needed. `existing` is the handle of the key's existing entry, or 0.
    /// That entry is never evicted, but compaction may change its handle.
    mutating func makeRoom(
        _ request: WriteRequest,
        _ existing: inout UInt32,
        _ pending: inout PendingWrite,
        strategy: RoomStrategy
    ) -> AllocationResult {
        var evicted = 0
        while true {
            let hasChunks = allocate(&pending, request.layout)
            // An overwrite reuses the existing entry's header and its place in the index.
            if hasChunks, existing != 0 {
                return .ready
            }
            let hasHeader = hasChunks && allocateEntry(&pending)
            if hasHeader {
                switch index.prepare(request.hash, &slab, seqLock) {
                case .ready:
                    return .ready
                case .noMemory:
                    break
                case .crowded:
                    drop(index.entryWithLowestStamp(request.hash), .evicted)
                    continue
                }
            }
            let result = freeMemory(for: request, &existing, evicted: &evicted, strategy: strategy)
            if let result {
                return result
            }
        }
    }

    /// Evicts one entry or compacts pages. Compaction may change the handle in `existing`.
    /// - Returns: `nil` if memory was freed. Otherwise, the result with which the allocation ends.
    private mutating func freeMemory(
        for request: WriteRequest,
        _ existing: inout UInt32,
        evicted: inout Int,
        strategy: RoomStrategy
    ) -> AllocationResult? {
        // Look for a donor only before the first eviction. After that, the attempt keeps evicting from this shard.
        if evicted == 0, strategy == .preferDonor {
            let ownVictim = nextVictim()
            if let donor = shared.ages.pointee.donor(for: number, own: ownVictim, now: request.now, hand: &donorCursor) {
                return .interrupted(.blocked(donor: donor))
            }
        }

        // Compact if the pages are fragmented, or as a last resort if the shard has nothing left to evict.
        if shouldCompact || !hasVictim(sparing: existing) {
            let didFreePage = compact()
            if existing != 0 {
                existing = find(request.id, request.key)  // Compaction relocates entries.
            }
            if didFreePage {
                return nil
            }
        }

        if evicted >= Self.evictionsMax {
            return strategy == .lastAttempt ? .noRoom : .interrupted(.retry)
        }
        guard let victim = victim(incoming: EntryRef.headerCharge + request.layout.charge, sparing: existing) else {
            if strategy == .lastAttempt {
                return .noRoom
            }
            let donor = shared.ages.pointee.next()
            return .interrupted(.blocked(donor: donor))
        }
        drop(victim, .evicted)
        prefetchNextVictim()
        evicted += 1
        return nil
    }

    /// Prefetches what the next eviction will touch. The oldest value has not been used for a long time, so none of that is in the CPU's
    /// cache. Its header is the exception, because the last eviction has just unlinked its neighbour.
    private mutating func prefetchNextVictim() {
        let handle = order.oldest(entries)
        guard handle != 0 else { return }
        let entry = entries[handle]
        let chunk = slab.address(entry.chunk)
        let neighbour = entries[entry.newer].address
        peercache_prefetch(chunk)
        peercache_prefetch(chunk + LineTable.lineBytes)
        peercache_prefetch(neighbour)
        peercache_prefetch(neighbour + EntryRef.bytes - 1)
        index.prefetch(entry.hash)
        slots.prefetchWatermark(StoredHash.bucket(of: entry.hash))
        order.removalCauses.prefetch(entry.hash)
    }

    /// Returns the next entry to evict other than `spared`, or `nil`. Values are evicted before tombstones, unless the tombstones exceed
    /// their share of the limit. The caller must evict the returned entry, because the policy has already updated its state.
    /// - Parameter incoming: The size of the value that needs the room, or 0 if the memory is needed elsewhere.
    mutating func victim(incoming: Int, sparing spared: UInt32) -> UInt32? {
        let tombstone = tombstones.last(sparing: spared, entries)
        if tombstone != 0, shared.budget.pointee.hasTooManyTombstones {
            return tombstone
        }
        let value = order.victim(incoming: incoming, sparing: spared, entries)
        if value != 0 {
            return value
        }
        return tombstone == 0 ? nil : tombstone
    }

    private mutating func hasVictim(sparing spared: UInt32) -> Bool {
        let sparedCount = spared == 0 ? 0 : 1
        guard counts.entries > sparedCount else { return false }
        // All values may be reserved.
        return order.oldest(entries) != 0 || counts.tombstones > 0
    }

    /// Evicts and compacts until `pages` pages have been returned to the pool. It stops early after dropping `dropsMax` entries.
    mutating func freePages(_ pages: Int, dropsMax: Int) -> SweepProgress {
        var progress = SweepProgress()
        let before = slab.pageCount
        while before - slab.pageCount < pages, progress.dropped < dropsMax {
            if shouldCompact {
                let didFreePage = compact()
                if didFreePage {
                    continue
                }
            }
            guard let victim = victim(incoming: 0, sparing: 0) else {
                let didFreePage = compact()
                guard didFreePage else { break }
                continue
            }
            progress.bytes += charge(entries[victim])
            drop(victim, .evicted)
            progress.dropped += 1
        }
        progress.pages = before - slab.pageCount
        publishAge()
        return progress
    }

    /// Publishes the age of the oldest value to the other shards. A hit does not call this method, so the published age may be too high.
    mutating func publishAge() {
        shared.ages.pointee.publish(number, nextVictim())
    }

    private mutating func nextVictim() -> ShardAges.Victim? {
        guard let lastUse = order.oldestUse(entries) else { return nil }
        return ShardAges.Victim(lastUse: lastUse, isReloadable: order.evictsReloadableFirst)
    }

}
