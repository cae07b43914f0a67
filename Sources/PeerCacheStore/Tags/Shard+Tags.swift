internal import PeerCacheCore

/// Checks a shard's values against the ``TagRemovalLog``.
extension Shard {
    /// Like ``hasRemovedTag(_:)``, but makes no call for an entry without tags.
    func isRemovedByTag(_ entry: EntryRef) -> Bool {
        entry.tagCount > 0 && hasRemovedTag(entry)
    }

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
        guard let keyStart = key.baseAddress else {
            return body(UnsafeRawBufferPointer(start: nil, count: 0))
        }
        let tagBytes = Int(entry.tagCount) * ValueTags.tagBytes
        return body(UnsafeRawBufferPointer(start: keyStart + key.count, count: tagBytes))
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
    mutating func dropTaggedValues(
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
