internal import PeerCacheCore

/// Implements tag removal. These methods keep the ``TagRemovalLog`` within the memory limit, and drop the values whose tags were removed.
extension ByteStore {
    private static let tagSlotsMin = 128
    private static let tagSlotsMax = 1 << 17
    /// The sweep releases a shard's lock after it has examined about this many entries and tags.
    private static let tagSweepWorkPerLock = 2048

    package var tagLog: TagRemovalLog { shared.tags.pointee }

    /// Applies tag removals. Each record holds a tag and a time. It removes the values with that tag that were written at or before that
    /// time. As soon as this method returns, reading a removed value is a miss.
    ///
    /// This normally takes constant time per record. If the log fills up faster than ``sweepRemovedTags(workMax:)`` can make room, this
    /// method first finishes the sweep on the calling thread.
    package func removeTags(_ records: some Sequence<TagRemovalRecord>, in cache: CacheIndex) {
        let log = tagLog
        for record in records where record.clock > 0 {
            // If the log is full, this loop sweeps the store in steps. It releases the lock between steps, so that other removals can still
            // update existing records.
            var isInserted = false
            while !isInserted {
                log.maintenance.withLock { maintenance in
                    isInserted = log.insert(record, in: cache)
                    if !isInserted {
                        makeRoomForTagRemovals(&maintenance)
                    }
                }
            }
        }
    }

    /// Drops a cache's tagged values that were written at or before `clock`, in O(entries in the store). This is the fallback when this
    /// peer has missed some tag removals, and the other peers no longer have the records of those removals.
    package func removeAllTaggedValues(in cache: CacheIndex, through clock: UInt64) {
        if tagLog.hasDroppedAll(in: cache, through: clock) {
            return
        }
        defer { tagLog.recordDroppedAll(in: cache, through: clock) }
        var cursor: UInt64? = 0
        while let start = cursor {
            cursor = dropTaggedValues(from: start) { _, entry in entry.cache == cache.value && entry.clock <= clock }
        }
    }

    /// Runs the next part of the sweep, which drops values whose tags were removed. Call this regularly, because the ``TagRemovalLog`` can
    /// discard its older records only after a complete sweep. The call examines about `workMax` entries and tags.
    package func sweepRemovedTags(workMax: Int) {
        for _ in 0..<max(1, workMax / Self.tagSweepWorkPerLock) {
            guard tagLog.maintenance.withLock({ continueTagSweep(&$0) }) else { return }
        }
    }

    package func tags(_ id: KeyID, _ key: RawSpan) -> ValueTags {
        withShard(of: id, key) { shard, key in shard.storedEntry(id, key).flatMap { shard.withTags($0) { ValueTags($0) } } ?? .empty }
    }

    // MARK: Memory of the log

    /// Takes one step towards making room in a full tag log. The log's current generation doubles in size, up to `limit / 64` bytes. When
    /// it can no longer grow, each call sweeps another part of the store. The call that completes the sweep starts a new generation.
    private func makeRoomForTagRemovals(_ maintenance: inout TagRemovalLog.Maintenance) {
        let log = tagLog
        let slotCount = log.slotCount
        let slotsMax = min(Self.tagSlotsMax, shared.budget.pointee.limit / 64 / TagRemovalTable.slotBytes)
        let larger = max(Self.tagSlotsMin, slotCount * 2)
        guard slotCount == 0 || larger <= slotsMax else {
            if continueTagSweep(&maintenance) {
                return
            }
            log.rotate()
            maintenance.sweepCursor = 0
            return
        }
        reserveForTags(TagRemovalTable.charge(slotCount: larger) - TagRemovalTable.charge(slotCount: slotCount))
        log.grow(toSlots: larger)
    }

    private func reserveForTags(_ bytes: Int) {
        while !shared.budget.pointee.reserve(bytes) {
            // A tag removal must not be lost, so exceed the limit if eviction fails. The regular sweep frees the excess later.
            do {
                try makeRoom(forFixed: bytes)
            } catch {
                return shared.budget.pointee.forceReserve(bytes)
            }
        }
    }

    // MARK: Sweeping

    /// Drops values with removed tags from one range of key hashes. Returns whether any ranges remain.
    private func continueTagSweep(_ maintenance: inout TagRemovalLog.Maintenance) -> Bool {
        maintenance.sweepCursor = maintenance.sweepCursor.flatMap { dropTaggedValues(from: $0) { $0.hasRemovedTag($1) } }
        return maintenance.sweepCursor != nil
    }

    /// Drops the matching tagged values in one slice of the key hashes. Returns the hash at which the next slice begins, if there is one.
    private func dropTaggedValues(from start: UInt64, where isRemoved: (borrowing Shard, EntryRef) -> Bool) -> UInt64? {
        shard(ofSlot: Int(start >> 18))?.pointee.withLock { shard in
            shard.dropTaggedValues(from: start, workMax: Self.tagSweepWorkPerLock, where: isRemoved)
        }
    }
}

extension Shard {
    /// Whether one of the entry's tags was removed after the value was written.
    @inline(never)
    func hasRemovedTag(_ entry: EntryRef) -> Bool {
        let log = shared.tags.pointee
        return withTags(entry) { log.isRemoved($0, in: CacheIndex(entry.cache), clock: entry.clock) }
    }

    /// Whether an incoming value must be discarded because one of its tags has already been removed.
    ///
    /// Discarding a value raises the bucket's eviction watermark. The store might then reject other keys that are still being transferred.
    /// So the store accepts a written or transferred value if a later sweep is sure to drop it. Reads treat such a value as a miss.
    @inline(never)
    func mustDiscardForRemovedTag(_ request: WriteRequest, _ stamp: Stamp) -> Bool {
        let log = shared.tags.pointee
        if request.isExplicit {
            return log.isRemovedByPreviousGeneration(request.tags, in: request.id.cache, clock: stamp.clock)
        }
        return log.isRemoved(request.tags, in: request.id.cache, clock: stamp.clock, assumeDiscardedMatch: true)
    }

    /// Calls `body` with the entry's tags. The tags are stored after the key, and always fit into the first chunk.
    func withTags<Result>(_ entry: EntryRef, _ body: (UnsafeRawBufferPointer) -> Result) -> Result {
        let key = key(entry)
        let end = key.baseAddress.map { $0 + key.count }
        return body(UnsafeRawBufferPointer(start: end, count: end == nil ? 0 : Int(entry.tagCount) * ValueTags.tagBytes))
    }

    /// Returns the stamp that a new write of the key must exceed. If one of the value's tags was removed, the result is higher than the
    /// value's own stamp. That lets an update detect a tag removal that happened after the update read the value.
    func latestKnownStamp(_ id: KeyID, _ key: UnsafeRawBufferPointer) -> Stamp {
        let handle = find(id, key)
        guard handle != 0 else {
            return watermark(id)
        }
        let entry = entries[handle]
        guard isCleared(entry) else { return entry.stamp }
        return entry.tagCount > 0 ? max(watermark(id), entry.stamp.successor) : watermark(id)
    }

    /// Drops matching tagged values, one block of the index at a time, and returns the hash at which to continue.
    fileprivate mutating func dropTaggedValues(
        from start: UInt64,
        workMax: Int,
        where isRemoved: (borrowing Shard, EntryRef) -> Bool
    ) -> UInt64 {
        var cursor = start
        var work = 0
        while cursor < index.hashes.upperBound, work < workMax {
            let hash = UInt32(truncatingIfNeeded: cursor)
            let location = index.location(hash)
            cursor = index.end(of: location, hash)
            index.withHandles(in: location.word) { handles in
                for handle in handles {
                    work += 1 + Int(entries[handle].tagCount)
                    if entries[handle].tagCount > 0, isRemoved(self, entries[handle]) {
                        drop(handle, .cleared)
                    }
                }
            }
        }
        publishAge()
        return cursor
    }
}
