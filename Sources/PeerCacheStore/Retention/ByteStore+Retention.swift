internal import PeerCacheCore
internal import Synchronization

/// Sets what a full store may do with each cache's values, and reports the values that it could not keep.
extension ByteStore {
    /// Sets a cache's retention. A change takes O(entries), unless the cache is empty.
    /// - Throws: If there is no room for the additional eviction lists. The store is then unchanged.
    package func setRetention(_ retention: Retention, of cache: CacheIndex) throws(StoreError) {
        try retentions.withLock { (retentions) throws(StoreError) in
            guard retentions[cache, default: .evictable] != retention else { return }
            // Only this method adds such sets, so all shards agree with the first.
            let needsSet = lockedShards[0].withLock { $0.order.needsSet(for: retention) }
            try reserveFixed(needsSet ? shardCount * EvictionOrder.setCharge : 0)

            retentions[cache] = retention
            if retention == .reloadable {
                removalHistory.ignore(cache)
            } else {
                removalHistory.stopIgnoring(cache)
            }
            for number in 0..<shardCount {
                lockedShards[number].withLock { $0.setRetention(retention, of: cache.value) }
            }
        }
    }

    /// Returns the limit for which ``set(_:_:value:tags:ttl:now:makeStamp:)`` would refuse a value of this size, or `nil` if it would not.
    /// This reserves no memory.
    package func limitExceeded(byWriting contentBytes: Int, to id: KeyID, _ key: RawSpan) -> MemoryLimit? {
        withShard(of: id, key) { shard, key in shard.limitExceeded(byWriting: contentBytes, to: id, key) }
    }

    /// The name of the cache that reserves the most memory.
    package var largestReservedCache: String? { shared.caches.pointee.nameOfMostReserved }

    /// Counts a kept value from another peer that this store has had no room for, if the store itself could not tell.
    package func recordLoss(of id: KeyID) {
        shard(of: id).pointee.withLock { shard in
            if shard.order.retention(of: id.cache.value).keeps(isLoaded: false) {
                shard.recordLoss(in: id.cache.value)
            }
        }
    }

    /// Returns how many of a cache's values without another source have found no room since the last call. A write that
    /// ``WriteResult/full(_:)`` has refused does not count, because its caller knows.
    package func takeLossCount(of cache: CacheIndex) -> Int {
        shared.caches.pointee.state(cache.value)?.pointee.unreportedLosses.exchange(0, ordering: .relaxed) ?? 0
    }
}
