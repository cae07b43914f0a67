package import PeerCacheCore

extension ByteStore {
    /// A listing stops at the next bucket boundary after it has examined `entriesMax` entries or collected `keyBytesMax` bytes of keys.
    private static let entriesMax = 16_384, keyBytesMax = 64 << 10

    /// Lists the keys of a cache that have values, starting at bucket `first`. Buckets are never split, so the limits may be exceeded.
    /// - Parameters:
    ///   - isWanted: Returns whether a slot's keys are listed. It is called for each key, under the shard's lock.
    ///   - append: Adds a key to the listing, and returns the listing's new size in bytes. Runs under the shard's lock.
    /// - Returns: The first bucket that was not listed, or `BucketIndex.count` at the end.
    /// - Complexity: O(entries of all caches in these buckets). The lock is released after every few dozen entries.
    package func listKeys(
        of cache: CacheIndex, from first: Int, now: Tick, isWanted: (Slot) -> Bool, append: (UnsafeRawBufferPointer) -> Int
    ) -> Int {
        var nextBucket = first, entries = 0, keyBytes = 0
        var hash = UInt64(max(0, first)) << 15
        while hash < 1 << 32 {
            if hash & 0x7FFF == 0 {
                nextBucket = Int(hash >> 15)
                guard entries < Self.entriesMax, keyBytes < Self.keyBytesMax else { break }
            }
            guard let shard = shard(ofSlot: Int(hash >> 18)) else { break }
            let (count, next) = shard.pointee.withLock { shard in
                shard.keys(of: cache.value, from: UInt32(truncatingIfNeeded: hash), now: now) { hash, key in
                    guard let slot = Slot(index: Int(hash >> 18)), isWanted(slot) else { return }
                    keyBytes = append(key)
                }
            }
            entries += count
            hash = max(hash + 1, next)
        }
        return hash >= 1 << 32 ? BucketIndex.count : nextBucket
    }
}

extension Shard {
    /// Visits a cache's readable keys in the index block that contains `hash`, in no particular order. Lower hashes are skipped.
    /// - Returns: The number of entries in the block, and the first hash after the block.
    fileprivate func keys(
        of cache: UInt16, from hash: UInt32, now: Tick, _ body: (UInt32, UnsafeRawBufferPointer) -> Void
    ) -> (count: Int, next: UInt64) {
        let location = index.location(hash)
        var count = 0
        index.forEach(in: location.word) { handle in
            count += 1
            let entry = entries[handle]
            guard entry.cache == cache, entry.hash >= hash, isReadable(entry, now: now) else { return }
            body(entry.hash, key(entry))
        }
        return (count, index.end(of: location, hash))
    }
}
