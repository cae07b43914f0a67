/// Presets for the three kinds of cache. To change further options, assign a preset to a variable and set its properties.
extension CacheOptions {
    /// Returns options for values that a loader or a `getOrLoad` closure can restore, such as rows of a database.
    ///
    /// These values are the first to be evicted. A peer that may have missed invalidations drops them, including those that were
    /// written with `set`.
    /// - Parameter ttl: The time to live. It limits how long a value stays stale if its invalidation is forgotten or lost.
    public static func reloadable(ttl: Duration) -> CacheOptions {
        CacheOptions(.reloadable, ttl: ttl, copies: 2)
    }

    /// Returns options for values that no loader can restore, such as counters.
    ///
    /// Each value has three replicas, and two of them store a write before it returns, so the value survives the crash of one peer out of
    /// three or more. Repeated reads stay in the process, but no instance's near cache serves an old value once a change has returned.
    /// If no replica responds, a read throws instead of returning nil.
    ///
    /// These values are handed off first. They are never evicted, unless the cache's loader or a tier can restore them. When the cache
    /// has filled its part of the store, a new key throws `.storeFull`.
    /// - Parameter ttl: The time to live, or nil to keep values until they are removed.
    public static func cacheOnly(ttl: Duration? = nil) -> CacheOptions {
        CacheOptions(.cacheOnly, ttl: ttl, copies: 3)
    }

    /// Returns options for sessions. They are those of ``cacheOnly(ttl:)``, and also keep the keys out of logs and the admin page.
    ///
    /// Use them with a ``SessionStore``, which also hashes the session IDs.
    /// - Parameter ttl: The lifetime of a session.
    public static func sessions(ttl: Duration) -> CacheOptions {
        var options = cacheOnly(ttl: ttl)
        options.keysAreSecret = true
        return options
    }

    /// Options for a strict cache, which never returns an old value once `set`, `remove` or `invalidateConfirmed` has succeeded.
    /// `invalidate` can return before it has taken effect (`docs/counters.md, "Strict caches"`).
    ///
    /// Each value has three replicas, and every read and write must reach two of them. The peer needs
    /// ``CachePeerConfiguration/minimumPeers``. A strict cache does not support ``Cache/update(_:ttl:_:)`` or ``Cache/touch(_:ttl:)``.
    public static var strict: CacheOptions { strict() }

    /// Returns the options of ``strict`` with a time to live, or with other quorums. `readFrom` + `ackedBy` must exceed `copies`.
    /// - Parameters:
    ///   - ttl: The time to live, or nil to keep values until they are removed. Only values that can be loaded again are evicted.
    ///   - copies: The number of replicas of each value, 2...7.
    ///   - readFrom: The number of replicas that a read must reach.
    ///   - ackedBy: The number of replicas that must store a write before it returns.
    public static func strict(ttl: Duration? = nil, copies: Int = 3, readFrom: Int = 2, ackedBy: Int = 2) -> CacheOptions {
        CacheOptions(.strict(readFrom: readFrom, ackedBy: ackedBy), ttl: ttl, copies: copies)
    }
}

/// The options of the caches for which the application has passed none.
extension CacheOptions {
    /// The options of a cache with a loader.
    static let defaultWithLoader = reloadable(ttl: .minutes(5))

    /// The options of a session store.
    static let defaultForSessions = sessions(ttl: .hours(12))

    /// The options of reloadable values that have their own lifetimes, such as pages.
    package static let reloadableWithoutTTL = CacheOptions(.reloadable, ttl: nil, copies: 2)

    /// Returns the options of a Redis database or of a rate limiter's counts. See `CacheKind.bestEffort`.
    package static func bestEffort(ttl: Duration? = nil) -> CacheOptions {
        CacheOptions(.bestEffort, ttl: ttl, copies: 2)
    }

    /// The options of a call that only asks for an existing cache. No new cache can be registered with them.
    static var lookup: CacheOptions {
        var options = reloadableWithoutTTL
        options.purpose = .lookup
        return options
    }
}
