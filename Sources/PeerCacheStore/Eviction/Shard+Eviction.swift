internal import CPeerCacheXXHash
internal import PeerCacheCore

extension Shard {
    // MARK: Room for a write

    enum AllocationResult {
        case ready
        /// Some memory was freed, so the allocation should be retried.
        case progress
        /// The entry does not fit.
        case none
        case step(WriteStep)
    }

    /// Allocates the memory and index position for a write, evicting as needed. `found` is the handle of the key's existing entry, or 0.
    /// That entry is never evicted, but compaction may change its handle.
    @inline(__always)
    mutating func makeRoom(
        _ request: WriteRequest,
        _ found: inout UInt32,
        _ pending: inout PendingWrite,
        mayWait: Bool,
        mayChooseDonor: Bool
    ) -> AllocationResult {
        var evicted = 0
        while true {
            if allocate(&pending, request.layout) {
                if found != 0 {
                    return .ready
                }
                if allocateEntry(&pending) {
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
            }
            let room = makePage(request, &found, &evicted, mayWait: mayWait, mayChooseDonor: mayChooseDonor)
            if case .progress = room {
                continue
            }
            return room
        }
    }

    /// Evicts one entry or compacts pages. Compaction may change the handle in `found`.
    private mutating func makePage(
        _ request: WriteRequest,
        _ found: inout UInt32,
        _ evicted: inout Int,
        mayWait: Bool,
        mayChooseDonor: Bool
    ) -> AllocationResult {
        if evicted == 0, mayWait, mayChooseDonor,
            let donor = shared.ages.pointee.donor(for: number, own: nextVictim(), now: request.now, hand: &donorCursor)
        {
            return .step(.blocked(donor: donor))
        }
        // Compact if the pages are fragmented, or as a last resort if the shard has nothing left to evict.
        if shouldCompact || !hasVictim(sparing: found) {
            let freedPage = compact()
            if found != 0 {
                found = find(request.id, request.key)
            }  // Compaction relocates entries.
            if freedPage {
                return .progress
            }
        }
        if evicted >= Self.evictionsMax {
            return mayWait ? .step(.retry) : .none
        }
        guard let victim = victim(incoming: EntryRef.headerCharge + request.layout.charge, sparing: found) else {
            return mayWait ? .step(.blocked(donor: shared.ages.pointee.next())) : .none
        }
        drop(victim, .evicted)
        prefetchNextVictim()
        evicted += 1
        return .progress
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
        peercache_prefetch(chunk + 64)
        peercache_prefetch(neighbour)
        peercache_prefetch(neighbour + EntryRef.bytes - 1)
        index.prefetch(entry.hash)
        slots.prefetchWatermark(BucketIndex(hash: UInt64(entry.hash) << 32))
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
        guard counts.entries > (spared == 0 ? 0 : 1) else { return false }
        // All values may be protected.
        return order.oldest(entries) != 0 || counts.tombstones > 0
    }

    /// Evicts and compacts until `pages` pages have been returned to the pool. It stops early after dropping `dropsMax` entries.
    mutating func freePages(_ pages: Int, dropsMax: Int) -> SweepProgress {
        var slice = SweepProgress()
        let before = slab.pageCount
        while before - slab.pageCount < pages, slice.dropped < dropsMax {
            if shouldCompact, compact() {
                continue
            }
            guard let victim = victim(incoming: 0, sparing: 0) else {
                if compact() {
                    continue
                }
                break
            }
            slice.bytes += charge(entries[victim])
            drop(victim, .evicted)
            slice.dropped += 1
        }
        slice.pages = before - slab.pageCount
        publishAge()
        return slice
    }

    /// Publishes the age of the oldest value to the other shards. A hit does not call this method, so the published age may be too high.
    @inline(__always)
    mutating func publishAge() {
        shared.ages.pointee.publish(number, nextVictim())
    }

    @inline(__always)
    private mutating func nextVictim() -> ShardAges.Victim? {
        guard let lastUse = order.oldestUse(entries) else { return nil }
        return ShardAges.Victim(lastUse: lastUse, isReloadable: order.evictsReloadableFirst)
    }

    // MARK: Compaction

    /// Whether the pages are fragmented enough to justify a compaction, which has to visit every entry.
    private var shouldCompact: Bool {
        guard slab.freeBytes > slab.pageCount &* Arena.pageBytes / 16 else { return false }
        return slab.reclaimablePages >= max(1, slab.pageCount / 32)
    }

    /// Compacts the shard in O(entries) by moving all items out of its emptiest pages. Returns whether a page was freed.
    ///
    /// A chunk has no back pointer to its entry, so this visits all entries in page order to find the chunks that must move.
    mutating func compact() -> Bool {
        let before = slab.pageCount
        guard let kinds = slab.closeEmptiest() else { return false }
        if kinds.chunks {
            moveChunks()
        }
        if kinds.entries {
            forEachEntry(inPagesFrom: slab.closed) { $0.moveEntry($1) }
        }
        if kinds.index {
            index.moveOutOfClosedPages(&slab, seqLock)
        }
        slab.finishClosing()
        return slab.pageCount < before
    }

    private mutating func moveChunks() {
        let state = slab.state(SizeClass.entry)
        for head in [state.full, state.partial, slab.closed] {
            forEachEntry(inPagesFrom: head) { shard, item in
                let entry = shard.entries[item >> 1]
                let chunk = entry.chunk
                if let copy = shard.slab.copyIfClosed(chunk) {
                    shard.seqLock.write { entry.chunk = copy }
                    shard.slab.free(chunk)
                }
                if entry.state.isChain {
                    Self.movePieces(shard.slab.address(entry.chunk) + 4, &shard.slab)
                }
            }
        }
    }

    /// Calls `body` with the slab item of each entry in a list of pages. `body` must not change that list.
    private mutating func forEachEntry(inPagesFrom head: UInt32, _ body: (inout Shard, _ item: UInt32) -> Void) {
        var page = head
        while page != 0 {
            let record = slab.record(page).pointee
            if record.sizeClass == SizeClass.entry {
                for number in 0..<Int(record.highWaterMark) {
                    let item = page << 11 + UInt32(number * EntryRef.bytes / 8)
                    if entries[item >> 1].chunk != 0 {
                        body(&self, item)
                    }
                }
            }
            page = record.next
        }
    }

    /// Moves a long value's pieces out of the pages being compacted. `link` is the address of the pointer to the first piece. No sequence
    /// lock is needed, because lock-free readers never follow these pointers.
    private static func movePieces(_ link: UnsafeMutableRawPointer, _ slab: inout Slab) {
        var link = link
        while case let piece = RelaxedAtomics.load32(link), piece != 0 {
            if let copy = slab.copyIfClosed(piece) {
                RelaxedAtomics.store32(link, copy)
                slab.free(piece)
            }
            link = slab.address(RelaxedAtomics.load32(link))
        }
    }

    private mutating func moveEntry(_ item: UInt32) {
        guard let copy = slab.copyIfClosed(item) else { return }
        let old = item >> 1
        let new = copy >> 1
        let hash = entries[new].hash
        let state = entries[new].state
        seqLock.write { index.moved(hash, from: old, to: new) }
        if state.isTombstone {
            tombstones.moved(to: new, entries)
        } else {
            order.moved(to: new, entries)
        }
        if state.expires {
            wheel.moved(to: new, entries)
        }
        freeEntry(old)
    }
}
