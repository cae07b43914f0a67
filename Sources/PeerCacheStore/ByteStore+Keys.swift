package import PeerCacheCore

/// Lists a cache's keys by walking through the index in hash order.
extension ByteStore {
    /// A listing stops at the next bucket boundary after it has examined `entriesMax` entries or collected `keyBytesMax` bytes of keys.
    private static let entriesMax = 16_384
    private static let keyBytesMax = 64 << 10

    /// Lists the keys of a cache that have values, starting at bucket `first`. Buckets are never split, so the limits may be exceeded.
    /// - Parameters:
    ///   - isWanted: Returns whether a slot's keys are listed. It is called for each key, under the shard's lock.
    ///   - append: Adds a key to the listing, and returns the listing's new size in bytes. Runs under the shard's lock.
    /// - Returns: The first bucket that was not listed, or `BucketIndex.count` at the end.
    /// - Complexity: O(entries of all caches in these buckets). The lock is released after every few dozen entries.
    package func listKeys(
        of cache: CacheIndex,
        from first: Int,
        now: Tick,
        isWanted: (Slot) -> Bool,
        append: (UnsafeRawBufferPointer) -> Int
    ) -> Int {
        var nextBucket = first
        var entries = 0
        var keyBytes = 0
        var cursor = StoredHash.first(inBucket: max(0, first))
        while cursor < StoredHash.end {
            let bucket = StoredHash.bucket(at: cursor)
            // Stop only at the start of a bucket, because the caller resumes the listing by a bucket's number.
            if cursor == StoredHash.first(inBucket: bucket) {
                nextBucket = bucket
                guard entries < Self.entriesMax, keyBytes < Self.keyBytesMax else { break }
            }
            guard let lockedShard = shard(ofSlot: StoredHash.slot(at: cursor)) else { break }

            let block = lockedShard.pointee.withLock { shard in
                shard.keys(of: cache.value, from: UInt32(truncatingIfNeeded: cursor), now: now) { hash, key in
                    guard isWanted(Slot(hash: StoredHash.widened(hash))) else { return }
                    keyBytes = append(key)
                }
            }
            entries += block.count
            cursor = max(cursor + 1, block.next)
        }
        return cursor >= StoredHash.end ? BucketIndex.count : nextBucket
    }

    /// Returns the keys of a cache's values and cached absences, including expired ones.
    /// - Parameter hashes: The range in which the upper half of a key's hash must lie.
    package func cachedKeys(of cache: CacheIndex, hashes: ClosedRange<UInt32>) -> [[UInt8]] {
        var keys: [[UInt8]] = []
        var cursor = UInt64(hashes.lowerBound)
        while cursor <= hashes.upperBound, let lockedShard = shard(ofSlot: StoredHash.slot(at: cursor)) {
            let first = UInt32(cursor)
            let remainingHashes = first...hashes.upperBound
            cursor = lockedShard.pointee.withLock { shard in
                let location = shard.index.location(first)
                shard.index.forEach(in: location.word) { handle in
                    let entry = shard.entries[handle]
                    guard entry.cache == cache.value, remainingHashes.contains(entry.hash) else { return }
                    if entry.isAbsence || !entry.state.isTombstone {
                        keys.append(Array(shard.key(entry)))
                    }
                }
                return max(UInt64(first) + 1, shard.index.end(of: location, first))
            }
        }
        return keys
    }
}

extension Shard {
    /// Visits a cache's readable keys in the index block that contains `hash`, in no particular order. Lower hashes are skipped.
    /// - Returns: The number of entries in the block, and the first hash after the block.
    fileprivate func keys(
        of cache: UInt16,
        from hash: UInt32,
        now: Tick,
        _ body: (UInt32, UnsafeRawBufferPointer) -> Void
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
