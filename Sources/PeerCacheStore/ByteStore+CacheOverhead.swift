internal import PeerCacheCore

/// Counts the memory that a peer needs for each cache outside the store, such as its components and counters, towards the store's limit.
/// Otherwise, a peer with many caches would exceed the recommended limit of its container.
extension ByteStore {
    /// `CacheOverheadTests` compares this with the memory that a cache allocates. The rest is for the samples of the admin page.
    private static let overheadBytesPerCache = 32 << 10
    /// The fixed allowance in the rule for containers covers this many caches.
    private static let unchargedCacheCount = 64

    /// The most caches for which the store has room. Their overhead may take half of its limit.
    private var cacheCountMax: Int {
        Self.unchargedCacheCount + shared.budget.pointee.limit / 2 / Self.overheadBytesPerCache
    }

    /// Reserves any missing overhead for this cache and all earlier caches. This may evict values.
    package func reserveOverhead(of cache: CacheIndex) throws(StoreError) {
        let cacheCount = Int(cache.value) + 1
        guard cacheCount <= cacheCountMax else {
            throw .tooManyCaches(max: cacheCountMax)
        }
        let neededBytes = (cacheCount - Self.unchargedCacheCount) * Self.overheadBytesPerCache
        try cacheOverheadBytes.withLock { (reservedBytes) throws(StoreError) in
            guard neededBytes > reservedBytes else { return }
            try reserveFixed(neededBytes - reservedBytes)
            reservedBytes = neededBytes
        }
    }
}
