package import PeerCacheCore

/// Gives access to the ``CacheWatermarks`` of all shards.
extension ByteStore {
    /// Gives a cache its own eviction watermark. Call this before the cache stores anything.
    package func isolateWatermark(of cache: CacheIndex, isStrict: Bool) {
        for number in 0..<shardCount {
            lockedShards[number].withLock { $0.watermarks.isolate(cache.value, isStrict: isStrict) }
        }
    }

    /// Returns a bucket's eviction watermark for the strict caches that are not registered. Registering such a cache does not lower it.
    package func unregisteredWatermark(of bucket: BucketIndex) -> Stamp {
        guard let shard = shard(ofSlot: bucket.slot) else { return .zero }
        return shard.pointee.withLock { min($0.slots.watermark(bucket), $0.watermarks.unregistered) }
    }

    /// Records that unregistered strict caches may have dropped entries up to `stamp`. The caller must raise the bucket's watermark too.
    /// - Parameter isKnown: Whether the caller has treated a strict cache as registered. The others are being registered concurrently, so
    ///   their own watermarks rise as well. The closure must not call the store.
    package func raiseUnregisteredWatermark(of bucket: BucketIndex, to stamp: Stamp, isKnown: (CacheIndex) -> Bool) {
        shard(ofSlot: bucket.slot)?.pointee.withLock { shard in
            shard.watermarks.raiseUnregistered(to: stamp) { isKnown(CacheIndex($0)) }
        }
    }

    /// Returns a stamp for each cache that has its own watermark. No entry that the cache dropped from `slots` had a higher stamp.
    package func cacheWatermarks(of slots: some Sequence<Slot>) -> [(cache: CacheIndex, stamp: Stamp)] {
        var result = CacheWatermarks()
        var previous: Int?
        for slot in slots {
            let number = slot.index >> shardShift
            guard number != previous else { continue }
            lockedShards[number].withLock { result.formUnion($0.watermarks) }
            previous = number
        }
        return result.all
    }
}
