import PeerCache

/// A cache that the application fills with `set`, and whose near cache has no read leases. It pairs the options with their guarantees.
struct WrittenCache: Sendable {
    let options: CacheOptions
    let freshness: Freshness

    /// Two replicas store a write before it returns.
    static var cacheOnly: WrittenCache {
        var options = CacheOptions.cacheOnly()
        options.nearFor = LoadedValues.nearFor
        var freshness = Freshness(.primaryBackup)
        freshness.durability = .onceAcknowledged
        freshness.nearFor = LoadedValues.nearFor
        return WrittenCache(options: options, freshness: freshness)
    }

    /// The owner acknowledges a write before replicating it.
    static func reloadable(copies: Int) -> WrittenCache {
        var freshness = Freshness(.primaryBackup)
        freshness.durability = .onceReplicated
        freshness.missesIfUnreachable = true
        freshness.copies = copies
        freshness.nearFor = LoadedValues.nearFor
        return WrittenCache(options: .reloadable(copies: copies), freshness: freshness)
    }
}
