package import PeerCacheCore

/// Implements tag removal. These methods keep the ``TagRemovalLog`` within the memory limit, and drop the values whose tags were removed.
extension ByteStore {
    private static let tagSlotsMin = 128
    private static let tagSlotsMax = 1 << 17
    /// One generation of the log may take `limit / tagLogDivisor` bytes.
    private static let tagLogDivisor = 64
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
        for record in records where record.clock > .zero {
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
    package func removeAllTaggedValues(in cache: CacheIndex, through clock: ClockReading) {
        if tagLog.hasDroppedAll(in: cache, through: clock) {
            return
        }
        var cursor: UInt64? = 0
        while let start = cursor {
            cursor = dropTaggedValues(from: start) { _, entry in entry.cache == cache.value && entry.clock <= clock }
        }
        tagLog.recordDroppedAll(in: cache, through: clock)
    }

    /// Runs the next part of the sweep, which drops values whose tags were removed. Call this regularly, because the ``TagRemovalLog`` can
    /// discard its older records only after a complete sweep. The call examines about `workMax` entries and tags.
    package func sweepRemovedTags(workMax: Int) {
        let steps = max(1, workMax / Self.tagSweepWorkPerLock)
        for _ in 0..<steps {
            let hasMore = tagLog.maintenance.withLock { continueTagSweep(&$0) }
            guard hasMore else { return }
        }
    }

    /// Returns the tags of a key's value. The list is empty if the key has no entry.
    package func tags(_ id: KeyID, _ key: RawSpan) -> ValueTags {
        withShard(of: id, key) { shard, key in
            guard let entry = shard.storedEntry(id, key) else { return .empty }
            return shard.withTags(entry) { ValueTags($0) } ?? .empty
        }
    }

    // MARK: Memory of the log

    /// Takes one step towards making room in a full tag log. The log's current generation doubles in size, up to `limit / 64` bytes. When
    /// it can no longer grow, each call sweeps another part of the store. The call that completes the sweep starts a new generation.
    private func makeRoomForTagRemovals(_ maintenance: inout TagRemovalLog.Maintenance) {
        let log = tagLog
        let slotCount = log.slotCount
        let bytesMax = shared.budget.pointee.limit / Self.tagLogDivisor
        let slotsMax = min(Self.tagSlotsMax, bytesMax / TagRemovalTable.slotBytes)
        let larger = max(Self.tagSlotsMin, slotCount * 2)
        if slotCount == 0 || larger <= slotsMax {
            reserveForTags(TagRemovalTable.charge(slotCount: larger) - TagRemovalTable.charge(slotCount: slotCount))
            log.grow(toSlots: larger)
            return
        }

        let hasMore = continueTagSweep(&maintenance)
        if !hasMore {
            log.rotate()
            maintenance.sweepCursor = 0
        }
    }

    private func reserveForTags(_ bytes: Int) {
        do {
            try reserveFixed(bytes)
        } catch {
            // A tag removal must not be lost, so exceed the limit if eviction fails. The regular sweep frees the excess later.
            shared.budget.pointee.forceReserve(bytes)
        }
    }

    // MARK: Sweeping

    /// Drops values with removed tags from one range of key hashes. Returns whether any ranges remain.
    private func continueTagSweep(_ maintenance: inout TagRemovalLog.Maintenance) -> Bool {
        guard let start = maintenance.sweepCursor else { return false }
        maintenance.sweepCursor = dropTaggedValues(from: start) { shard, entry in shard.hasRemovedTag(entry) }
        return maintenance.sweepCursor != nil
    }

    /// Drops the matching tagged values in one slice of the key hashes. Returns the hash at which the next slice begins, if there is one.
    private func dropTaggedValues(from start: UInt64, where isRemoved: (borrowing Shard, EntryRef) -> Bool) -> UInt64? {
        shard(ofSlot: StoredHash.slot(at: start))?.pointee.withLock { shard in
            shard.dropTaggedValues(from: start, workMax: Self.tagSweepWorkPerLock, where: isRemoved)
        }
    }
}
