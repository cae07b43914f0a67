internal import PeerCacheCore

/// Gives groups of caches a ``ProtectedShare`` of the memory.
extension ByteStore {
    /// Adds a cache to the group that uses `share`. The cache's quota still applies. The first call for each cache takes O(entries), and
    /// later calls do nothing.
    /// - Throws: If there is no room for the additional eviction lists.
    package func protect(_ cache: CacheIndex, in share: ProtectedShare) throws(StoreError) {
        try quotas.withLock { (quotas) throws(StoreError) in
            guard !isProtected(cache) else { return }
            // A protected cache needs its own eviction lists in every shard. A cache with a quota already has them, and has paid for them.
            let charge = quotas.contains(cache.value) ? 0 : shardCount * EvictionOrder.setCharge
            try reserveFixed(charge)

            // Shards do not learn the limit when they are created, because they only need it to compute the shares.
            updateShardLimits()
            for number in 0..<shardCount {
                lockedShards[number].withLock { shard in
                    shard.order.protect(cache.value, in: share, shard.entries)
                    shard.publishAge()
                }
            }
        }
    }

    /// Returns whether a cache has a share. The caller must hold the lock of ``quotas``, so that all shards agree with the first.
    func isProtected(_ cache: CacheIndex) -> Bool {
        lockedShards[0].withLock { $0.order.share(of: cache.value) != nil }
    }

    /// Tells each shard its part of the memory limit, from which it computes the shares.
    func updateShardLimits() {
        for number in 0..<shardCount {
            lockedShards[number].withLock { shard in
                shard.order.shardLimit = shared.budget.pointee.limit / shardCount
            }
        }
    }
}
