internal import PeerCacheEngine

/// Presets for the three kinds of cache. To change further options, assign a preset to a variable and set its properties.
extension CacheOptions {
    /// Returns options for values that a loader or a `getOrLoad` closure can restore, such as rows of a database.
    ///
    /// These values are evicted before cache-only ones. A peer that may have missed invalidations drops them, including those that were
    /// written with `set`.
    /// - Parameter ttl: The time to live. It limits how long a value stays stale if its invalidation is forgotten or lost.
    public static func reloadable(ttl: Duration) -> CacheOptions {
        var options = CacheOptions(ttl: ttl)
        options.presetKind = .reloadable
        return options
    }

    /// Returns options for values that no loader can restore, such as counters.
    ///
    /// Each value has three replicas, and two of them store a write before it returns, so the value survives the crash of one peer out of
    /// three or more. Repeated reads stay in the process, but no instance's near cache serves an old value once a change has returned.
    /// If no replica responds, a read throws instead of returning nil.
    ///
    /// These values are evicted after reloadable ones and handed off before them, even if some come from a loader or `getOrLoad`.
    /// - Parameter ttl: The time to live, or nil to keep values until they are evicted.
    public static func cacheOnly(ttl: Duration? = nil) -> CacheOptions {
        var options = CacheOptions(ttl: ttl, copies: 3, ackedBy: 2, throwsIfUnreachable: true)
        options.presetKind = .cacheOnly
        options.enableReadLeases()
        return options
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
    public static var strict: CacheOptions { strict(ttl: nil) }

    /// Returns the options of ``strict`` with a time to live.
    public static func strict(ttl: Duration?) -> CacheOptions {
        CacheOptions(ttl: ttl, copies: 3, readFrom: 2, ackedBy: 2)
    }
}
