internal import PeerCacheCore
internal import Synchronization

/// Limits the memory that a single cache may use.
extension ByteStore {
    package static let quotaMin = 1 << 20

    /// Limits the memory of a cache's values, including entry overhead and rounding, and evicts the excess. Unknown caches are ignored.
    ///
    /// A quota is an upper limit and reserves nothing, so other caches can still evict this cache's values. While writes are in progress,
    /// the cache may exceed its quota by one entry per write. A value that is larger than the quota is not stored.
    /// Kept values are not evicted. Their quota limits the ``Admission`` of further values instead.
    /// - Parameter bytes: The quota, or `nil` to remove it. Values below ``quotaMin`` are raised to that minimum.
    /// - Throws: If 64 caches already have a quota, or if there is no room. The store is then unchanged.
    /// - Complexity: O(entries) under each shard's lock if a quota is added or removed, and otherwise O(evicted entries).
    package func setQuota(_ cache: CacheIndex, _ bytes: Int?) throws(StoreError) {
        guard let cacheState = shared.caches.pointee.state(cache.value) else { return }
        try quotas.withLock { (quotas) throws(StoreError) in
            let charge = shardCount * EvictionOrder.setCharge
            let hasQuota = quotas.contains(cache.value)
            if let bytes {
                if !hasQuota {
                    guard quotas.count < EvictionOrder.quotasMax else {
                        throw .tooManyQuotas(max: EvictionOrder.quotasMax)
                    }
                    try reserveFixed(charge)
                    quotas.append(cache.value)
                    addEvictionSets(for: cache.value)
                }
                cacheState.pointee.quota.store(max(Self.quotaMin, bytes), ordering: .relaxed)
            } else {
                if hasQuota {
                    removeEvictionSets(of: cache.value)
                }
                cacheState.pointee.quota.store(0, ordering: .relaxed)
                if hasQuota {
                    quotas.removeAll { $0 == cache.value }
                    releaseFixed(charge)
                }
            }
        }
        // Spread the evictions over the shards first. The second call removes what rounding or concurrent writes have left.
        evictEvenly(cache.value)
        enforceQuota(cache.value, from: 0)
    }

    package func hasQuota(_ cache: CacheIndex) -> Bool {
        shared.caches.pointee.quota(cache.value) != nil
    }

    /// Moves a cache's values into eviction lists of their own, in every shard.
    private func addEvictionSets(for cache: UInt16) {
        for number in 0..<shardCount {
            lockedShards[number].withLock { shard in
                guard !shard.order.hasSet(of: cache) else { return }
                shard.order.addSet(for: cache, shard.entries)
                shard.publishAge()
            }
        }
    }

    /// Moves a cache's values back into the shared eviction lists, in every shard.
    private func removeEvictionSets(of cache: UInt16) {
        for number in 0..<shardCount {
            lockedShards[number].withLock { shard in
                guard shard.order.hasSet(of: cache) else { return }
                shard.order.removeSet(of: cache, BudgetedMemory(shared), shard.entries)
                shard.publishAge()
            }
        }
    }

    /// Evicts the bytes by which a cache exceeds its quota. Each shard evicts in proportion to how much of the cache it holds.
    private func evictEvenly(_ cache: UInt16) {
        let totalBytes = shared.caches.pointee.valueBytes(cache)
        guard let excess = excess(cache), totalBytes > 0 else { return }
        for number in 0..<shardCount {
            let shardBytes = shared.caches.pointee.counts(cache, shard: number)?.pointee.currentValueBytes ?? 0
            let fraction = Double(shardBytes) / Double(totalBytes)
            var bytesToFree = Int(Double(excess) * fraction)
            while bytesToFree > 0 {
                let freed = lockedShards[number].withLock { $0.evict(cache, bytes: bytesToFree) }
                guard freed > 0 else { break }
                bytesToFree -= freed
            }
        }
    }

    /// Evicts from each shard in turn until a cache is within its quota. This is needed if a write could not free enough in its own shard.
    func enforceQuota(_ cache: UInt16, from first: Int) {
        for step in 0..<shardCount {
            while let excess = excess(cache) {
                let freed = shard(atCursor: first + step).pointee.withLock { $0.evict(cache, bytes: excess) }
                guard freed > 0 else { break }
            }
        }
    }

    /// Returns the bytes by which a cache exceeds its quota, or `nil` if it does not.
    private func excess(_ cache: UInt16) -> Int? {
        guard let quota = shared.caches.pointee.quota(cache) else { return nil }
        let excess = shared.caches.pointee.valueBytes(cache) - quota
        return excess > 0 ? excess : nil
    }
}
