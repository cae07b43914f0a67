internal import PeerCacheCore

/// A part of the memory limit that a group of caches keeps when the store is full.
///
/// While a group's values fit into its share of a shard, they are not evicted to free memory. Beyond that, they compete like other values.
/// Nothing is set aside, so other caches can use what a group does not need. The shares add up to less than half of the limit, so a full
/// store still has values to evict. Each kind of state has its own share, so that a flood of one kind cannot evict another.
package enum ProtectedShare: Int, Sendable {
    case rateLimits
    case claims
    case singletons

    /// The bytes that each group uses in one shard.
    struct Usage {
        private var bytes = SIMD4<Int>()

        subscript(share: ProtectedShare) -> Int {
            get { bytes[share.rawValue] }
            set { bytes[share.rawValue] = newValue }
        }
    }

    func bytes(of limit: Int) -> Int {
        switch self {
        case .rateLimits:
            limit / 4
        case .claims:
            limit / 8
        case .singletons:
            limit / 64
        }
    }
}

extension ByteStore {
    /// Adds a cache to the group that uses `share`. The cache's quota still applies. The first call for each cache takes O(entries), and
    /// later calls do nothing.
    /// - Throws: If there is no room for the additional eviction lists.
    package func protect(_ cache: CacheIndex, in share: ProtectedShare) throws(StoreError) {
        try quotas.withLock { (quotas) throws(StoreError) in
            guard !isProtected(cache) else { return }
            let charge = quotas.contains(cache.value) ? 0 : shardCount * EvictionOrder.setCharge
            try reserveFixed(charge)
            updateShardLimits()
            for number in 0..<shardCount {
                lockedShards[number].withLock { shard in
                    shard.order.protect(cache.value, in: share, shard.entries)
                    shard.publishAge()
                }
            }
        }
    }

    /// The caller must hold the lock of ``quotas``, so that all shards agree.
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
