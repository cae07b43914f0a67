package import PeerCacheCore

/// Gives access to the ``CacheWatermarks`` of all shards.
extension ByteStore {
    /// Sets whether a cache has its own eviction watermark. Call this before the cache stores anything. Strict caches must use the shared
    /// watermark, because a voter may receive writes before it has registered the cache. Only the shared watermark records those writes.
    package func setWatermarkIsolated(_ isIsolated: Bool, _ cache: CacheIndex) {
        for number in 0..<shardCount {
            lockedShards[number].withLock { $0.watermarks.setIsolated(isIsolated, cache.value) }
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
