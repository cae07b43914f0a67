internal import PeerCacheCore

/// Evicts the values of a cache that exceeds its quota. The caller holds the shard's lock.
extension Shard {
    /// Evicts the cache's values from this shard until the new value fits the quota. Returns `false` if it can never fit.
    mutating func makeQuotaRoom(_ request: WriteRequest, sparing existing: UInt32) -> Bool {
        let cache = request.id.cache.value
        guard let quota = shared.caches.pointee.quota(cache), !request.isTombstone else { return true }
        let incoming = EntryRef.headerCharge + request.layout.charge
        guard incoming <= quota || isKept(request) else { return false }

        let replacesValue = existing != 0 && !entries[existing].state.isTombstone
        let replaced = replacesValue ? charge(entries[existing]) : 0
        let quotaExcess = shared.caches.pointee.valueBytes(cache) + incoming - replaced - quota
        let excess = max(quotaExcess, reservedExcess(after: request, replacing: existing))
        if excess > 0 {
            _ = evict(cache, bytes: excess, incoming: incoming, sparing: existing)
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
}
