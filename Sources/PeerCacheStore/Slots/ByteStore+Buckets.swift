package import PeerCacheCore

/// Reads and repairs single buckets, so that replicas can be compared and transferred.
extension ByteStore {
    /// Visits a snapshot of a bucket's entries, including tombstones, in hash order. The lower half of each `KeyID`'s hash is zero.
    ///
    /// Unless `withExpired` is set, entries past their TTL are skipped, and the returned watermark is at least as high as their stamps.
    /// - Parameters:
    ///   - valueBytesMax: Returns the current size limit. If the next value is larger, `body` receives `nil` instead of the value's bytes.
    ///   - body: Receives the tags followed by the value (``EntryInfo/split(_:)``). It runs under the lock and must not call the store.
    ///   - cacheWatermark: Receives the watermark of each cache that is being transferred into the slot.
    /// - Returns: The bucket's eviction watermark, or `nil` if the store does not hold the slot.
    /// - Complexity: O(entries in the bucket), without releasing the shard's lock.
    package func readBucket(
        _ bucket: BucketIndex,
        now: Tick,
        withExpired: Bool = false,
        valueBytesMax: () -> Int,
        cacheWatermark: (CacheIndex, Stamp) -> Void = { _, _ in },
        _ body: (KeyID, UnsafeRawBufferPointer, EntryInfo, UnsafeRawBufferPointer?) -> Void
    ) -> Stamp? {
        guard bucket.index >= 0 else { return nil }
        return shard(ofSlot: bucket.slot)?.pointee.withLock { shard in
            guard shard.slots.isStored(bucket.slot) else { return nil }
            var omitted = Stamp.zero
            let watermark = shard.bucket(bucket, now: now, valueBytesMax: valueBytesMax) { id, key, info, value in
                let fresh = info.withoutStaleWindow(staleWindow(of: id.cache))
                if !withExpired, let expiry = fresh.expiry, now.isAtOrAfter(expiry) {
                    omitted = max(omitted, info.stamp)
                    return
                }
                body(id, key, fresh, value)
            }
            shard.transferWatermarks.visit(bucket) { cache, stamp in
                cacheWatermark(CacheIndex(cache), stamp)
            }
            return max(watermark, omitted)
        }
    }

    /// Returns the buckets that have entries or a watermark, or `nil` if the store does not hold the slot. This takes O(entries in the slot).
    package func occupiedBuckets(of slot: Slot) -> SlotBuckets? {
        shard(ofSlot: slot.index)?.pointee.withLock { shard in
            guard shard.slots.isStored(slot.index) else { return nil }
            return shard.occupiedBuckets(of: slot.index)
        }
    }

    /// Returns a bucket's digest and watermark in O(entries in the bucket), or `nil` if the store does not hold its slot.
    /// - Parameter isCompared: Returns whether a cache's entries are included in the digest.
    package func summary(of bucket: BucketIndex, now: Tick, isCompared: (CacheIndex) -> Bool = { _ in true }) -> BucketSummary? {
        var digest = BucketDigest()
        let watermark = readBucket(bucket, now: now, valueBytesMax: { 0 }) { id, _, info, _ in
            guard isCompared(id.cache) else { return }
            // A tagged value is hashed like a tombstone. Peers compare these digests, so the rule is part of the wire format.
            let isTombstone = info.isTombstone || info.tagCount > 0
            digest.toggle(hash: id.storedHash, stamp: info.stamp, isTombstone: isTombstone)
        }
        guard let watermark else { return nil }
        return BucketSummary(index: bucket, watermark: watermark, digest: digest)
    }

    /// Removes a key's entry if it has this stamp. The eviction watermark stays unchanged, so that an older entry can take its place.
    package func discard(_ id: KeyID, _ key: UnsafeRawBufferPointer, stamp: Stamp) {
        shard(of: id).pointee.withLock { shard in
            let handle = shard.find(id, key)
            guard handle != 0, shard.entries[handle].stamp == stamp else { return }
            shard.remove(handle, .outdated)
            shard.publishAge()
        }
    }

    /// Returns an upper bound on the stamp of a key's last invalidation in this store. The key belongs to a versioned cache.
    ///
    /// The eviction watermark is such a bound, because an invalidation raises it. However, merging data from other replicas raises it too.
    /// To keep the bound tight, the result is capped at the stamp of the cache's latest invalidation.
    package func invalidationWatermark(of id: KeyID) -> Stamp {
        shard(of: id).pointee.withLock { shard in
            let lastInvalidation = shard.lastInvalidation[id.cache.value] ?? .zero
            return min(shard.evictionWatermark(id), lastInvalidation)
        }
    }

    /// Drops the entries of a bucket that may be stale. An entry is dropped if another replica lacks the key, and that replica's eviction
    /// watermark is above the entry's stamp. The other replica may have stored a newer write of the key and then evicted it.
    /// - Parameters:
    ///   - watermark: Returns the other replica's watermark for a cache, or ``Stamp/zero`` if that replica is not authoritative.
    ///   - others: The keys that the other replica has.
    package func dropStaleEntries(
        _ bucket: BucketIndex,
        now: Tick,
        except others: Set<OwnedKey> = [],
        below watermark: (CacheIndex) -> Stamp
    ) {
        var outdated: [(id: KeyID, key: [UInt8], limit: Stamp)] = []
        _ = readBucket(bucket, now: now, withExpired: true, valueBytesMax: { 0 }) { id, key, info, _ in
            let limit = watermark(id.cache)
            guard info.stamp < limit else { return }
            let ownedKey = OwnedKey(cache: id.cache, bytes: Array(key))
            if !others.contains(ownedKey) {
                outdated.append((id, ownedKey.bytes, limit))
            }
        }
        for (id, key, limit) in outdated {
            key.withUnsafeBytes { _ = drop(id, $0.bytes, below: limit) }
        }
    }
}
