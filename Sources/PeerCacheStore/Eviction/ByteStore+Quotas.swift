internal import PeerCacheCore
internal import Synchronization

extension ByteStore {
    package static let quotaMin = 1 << 20

    /// Limits the memory of a cache's values, including entry overhead and rounding, and evicts the excess. Unknown caches are ignored.
    ///
    /// A quota is an upper limit and reserves nothing, so other caches can still evict this cache's values. While writes are in progress,
    /// the cache may exceed its quota by one entry per write. A value that is larger than the quota is not stored.
    /// - Parameter bytes: The quota, or `nil` to remove it. Values below ``quotaMin`` are raised to that minimum.
    /// - Throws: If 64 caches already have a quota, or if there is no room. The store is then unchanged.
    /// - Complexity: O(entries) under each shard's lock if a quota is added or removed, and otherwise O(evicted entries).
    package func setQuota(_ cache: CacheIndex, _ bytes: Int?) throws(StoreError) {
        guard let cacheState = shared.caches.pointee.state(cache.value) else { return }
        try quotas.withLock { (quotas) throws(StoreError) in
            // A protected cache has its own eviction lists with or without a quota.
            let keepsOwnSet = isProtected(cache)
            let charge = keepsOwnSet ? 0 : shardCount * EvictionOrder.setCharge
            let hasQuota = quotas.contains(cache.value)
            if bytes != nil, !hasQuota {
                guard quotas.count < EvictionOrder.quotasMax else {
                    throw .tooManyQuotas(max: EvictionOrder.quotasMax)
                }
                while !shared.budget.pointee.reserve(charge) {
                    try makeRoom(forFixed: charge)
                }
                quotas.append(cache.value)
            }
            if (bytes != nil) != hasQuota, !keepsOwnSet {
                for number in 0..<shardCount {
                    lockedShards[number].withLock { $0.setHasQuota(bytes != nil, cache.value) }
                }
            }
            cacheState.pointee.quota.store(bytes.map { max(Self.quotaMin, $0) } ?? 0, ordering: .relaxed)
            if bytes == nil, hasQuota {
                quotas.removeAll { $0 == cache.value }
                shared.budget.pointee.release(charge)
            }
        }
        evictEvenly(cache.value)
        enforceQuota(cache.value, from: 0)
    }

    /// Evicts the bytes by which a cache exceeds its quota. Each shard evicts in proportion to how much of the cache it holds.
    private func evictEvenly(_ cache: UInt16) {
        let totalBytes = shared.caches.pointee.valueBytes(cache)
        guard let excess = excess(cache), totalBytes > 0 else { return }
        for number in 0..<shardCount {
            let shardBytes = shared.caches.pointee.counts(cache, shard: number)?.pointee.currentValueBytes ?? 0
            var bytesToFree = Int(Double(excess) * (Double(shardBytes) / Double(totalBytes)))
            while bytesToFree > 0 {
                let freed = lockedShards[number].withLock { $0.evict(cache, bytes: bytesToFree) }
                bytesToFree = freed == 0 ? 0 : bytesToFree - freed
            }
        }
    }

    /// Evicts from each shard in turn until a cache is within its quota. This is needed if a write could not free enough in its own shard.
    func enforceQuota(_ cache: UInt16, from first: Int) {
        for step in 0..<shardCount {
            while let excess = excess(cache) {
                if lockedShards[(first + step) & (shardCount - 1)].withLock({ $0.evict(cache, bytes: excess) }) == 0 {
                    break
                }
            }
        }
    }

    private func excess(_ cache: UInt16) -> Int? {
        guard let quota = shared.caches.pointee.state(cache)?.pointee.quota.load(ordering: .relaxed), quota > 0 else { return nil }
        let excess = shared.caches.pointee.valueBytes(cache) - quota
        return excess > 0 ? excess : nil
    }
}

extension Shard {
    /// Evicts the cache's values from this shard until the new value fits the quota. Returns `false` if that value alone exceeds the quota.
    mutating func makeQuotaRoom(_ request: WriteRequest, sparing found: UInt32) -> Bool {
        let cache = request.id.cache.value
        guard let quota = shared.caches.pointee.state(cache)?.pointee.quota.load(ordering: .relaxed), quota > 0, !request.isTombstone else {
            return true
        }
        let incoming = EntryRef.headerCharge + request.layout.charge
        guard incoming <= quota else { return false }
        let replaced = found != 0 && !entries[found].state.isTombstone ? charge(entries[found]) : 0
        let excess = shared.caches.pointee.valueBytes(cache) + incoming - replaced - quota
        if excess > 0 {
            _ = evict(cache, bytes: excess, incoming: incoming, sparing: found)
        }
        return true
    }

    /// Evicts up to 256 values of a cache that has a quota, until `bytes` have been freed. Returns the number of bytes freed.
    mutating func evict(_ cache: UInt16, bytes: Int, incoming: Int = 0, sparing spared: UInt32 = 0) -> Int {
        var freed = 0
        var dropped = 0
        while freed < bytes, dropped < Self.evictionsMax {
            let victim = order.victim(of: cache, incoming: incoming, sparing: spared, entries)
            guard victim != 0 else { break }
            freed += charge(entries[victim])
            drop(victim, .evicted)
            dropped += 1
        }
        publishAge()
        return freed
    }

    /// Moves a cache's values into eviction lists of their own, or back into the shared lists. This is idempotent and takes O(entries).
    mutating func setHasQuota(_ hasQuota: Bool, _ cache: UInt16) {
        guard order.hasSet(of: cache) != hasQuota else { return }
        if hasQuota {
            order.addSet(for: cache, entries)
        } else {
            order.removeSet(of: cache, BudgetedMemory(shared), entries)
        }
        publishAge()
    }
}
