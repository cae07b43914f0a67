package import PeerCacheEngine

/// The expiry, replication and loading settings of one cache. Use the same options for a cache on all peers.
///
/// Start with the preset for your kind of cache: ``reloadable(ttl:)``, ``cacheOnly(ttl:)`` or ``strict(ttl:copies:readFrom:ackedBy:)``.
/// Sessions have ``sessions(ttl:)``. To change further options, set their properties. None of them changes the kind, and a peer refuses
/// to start with one that could have no effect.
///
/// ```swift
/// var options = CacheOptions.reloadable(ttl: .minutes(5))
/// options.staleFor = .hours(1)
/// ```
public struct CacheOptions: Sendable, Hashable {
    /// The time to live of an entry, at most four years. It counts from the write, or from the start of the load. With zero or less,
    /// entries expire immediately. An entry can expire up to 64 ms early, because that is the resolution of the store's clock. Nil keeps
    /// entries until they are removed or evicted.
    public var ttl: Duration?
    /// The number of replicas of each entry, 1...7. Defaults to 2 in a reloadable cache, so that a replica can serve the keys of a peer
    /// that has crashed, and to 3 in the other kinds. A strict cache's quorums must suit this number.
    public var copies: Int
    /// How long an instance that is paused or cut off may still serve an old value from its near cache. Defaults to nil, which means 1 s.
    /// Setting it to zero disables the near cache, and keeps replicas from reading their own copies. In a strict cache, nil means zero,
    /// because a near-cache hit consults no replica.
    ///
    /// A healthy instance has dropped the old value by the time that a change returns. While a process reads from its near cache, it
    /// regularly asks each owner to confirm that no invalidation was lost. It stops using an owner's entries `nearFor` after the last
    /// confirmed request. Entries therefore last much longer than `nearFor`, and raising it gains few hits. In a strict cache, entries are
    /// not confirmed, and expire after `nearFor`.
    ///
    /// In a cache-only cache, nil means that the near cache is used under a read lease, so no instance serves an old value from it.
    public var nearFor: Duration?
    /// How often a near-cache hit is checked against the owner's value. The default of 4,096 checks one hit in 4,096, and zero disables the
    /// checks. The number can be 0...1,000,000,000, and is rounded up to a power of two. The metric `near_stale_total` counts the
    /// checked hits that were stale. The checks send at most 640 requests per second. With zero, the admin page also leaves near-cache
    /// hits out of its list of the most read keys.
    public var nearSampling = 4096
    /// The most memory that this cache may use in this peer's store, including the overhead per entry (`memory.md`). The minimum is 1 MiB.
    /// Defaults to nil, which lets the cache use all memory that other caches leave free. The limit reserves no memory, excludes the near
    /// cache and may differ between peers. Values larger than the limit are not stored. At most 64 caches per peer can have a limit, and
    /// any further cache with a limit fails with `.invalidConfiguration`. At its limit, a cache-only cache refuses new keys.
    public var memoryMax: CachePeerConfiguration.ByteCount?
    /// How long a loader may run, 1 ms...10 min. Defaults to 10 s. After the timeout, the loader is cancelled, the waiting reads fail, and
    /// the key can be loaded again. A loader that ignores cancellation counts towards ``CachePeerConfiguration/Limits/loadsMax`` until it
    /// returns. If enough loaders hang to reach that limit, no cache can load. The peer then logs a warning, and the metrics
    /// `loaders_running` and `loads_refused_total` show the problem. To prevent this, give the calls inside a loader their own timeouts.
    public var loadTimeout = Duration.seconds(10)
    /// When to refresh a value in the background, as a fraction (0..<1) of its time to live. A read after this point starts a refresh, so
    /// reads of hot keys never wait for the loader. Jitter delays the point by up to half of the remaining time. With 0.8, for example, the
    /// point lies between 80 % and 90 % of the time to live. Refreshes need a loader. Defaults to nil, which disables them.
    public var refreshAt: Double?
    /// How long a value may still be served after it expires, up to 365 days. The cache serves it only if the loader fails, times out or is
    /// slow (``softTimeout``). Removed values are never served. Expired values use memory like fresh ones. Defaults to zero.
    public var staleFor = Duration.zero
    /// How long a read waits for the loader before it serves an expired value, if there is one. The load continues in the background. With
    /// zero, the read does not wait. This needs ``staleFor``. Defaults to nil, which waits until the load finishes.
    public var softTimeout: Duration?
    /// How long to remember that the loader returned nil for a key, up to 365 days. Defaults to zero, so every read calls the loader again.
    public var absentFor = Duration.zero
    /// Whether the cache uses ``CachePeerConfiguration/tier``. Strict caches cannot, because the tier could return a replaced value.
    /// Defaults to nil, in which case a primary-backup cache uses the tier if one is configured.
    public var tier: Bool?
    /// How writes propagate to ``CachePeerConfiguration/otherRegions``. Strict caches send nothing. Defaults to `.removals`.
    public var acrossRegions = AcrossRegions.removals
    /// How far the database that the loader reads may lag behind a change, up to ten minutes. Set this if the loader reads a replica.
    /// After an invalidation, loads may return the old data until this time has passed, so their values expire at the end of that time.
    ///
    /// Defaults to nil, which means 5 s, but only with ``CachePeerConfiguration/otherRegions``, and for invalidations without a version in
    /// a cache with source versions.
    public var sourceLag: Duration?
    /// Whether all readers in this process may share a value that is or contains a class instance. Enable this if the objects are never
    /// mutated, so that near-cache hits need no decoding. Defaults to false, so each read of such a value decodes its own copy.
    public var sharesObjects = false
    /// Whether the keys are secret, like session IDs. Secret keys never appear on the admin page or in logs, spans and error messages. The
    /// cache still stores keys unchanged, so use hashes of the secrets as keys. Defaults to false.
    public var keysAreSecret = false
    /// The largest fraction (0..<1) by which a value's ``ttl`` is shortened, so that values stored together do not expire together. The
    /// amount depends on the key and the time, and is the same on all replicas. There is no jitter if a call or a loader specifies its own
    /// time to live. ``Cache/touch(_:ttl:)`` does not use jitter either. Defaults to 0.
    public var ttlJitter: Double = 0
    /// The version of the cache's values, such as `2` or ``Version/build``. Change it in a release that changes their type or content.
    /// Defaults to nil, which is a version too.
    ///
    /// An instance reads only values of its own version, and every invalidation or write reaches all versions. A version's values are
    /// discarded once no instance uses it, so they must be reloadable. See `docs/values.md, "Changing a type"`.
    public var version: Version?
    /// The former name of a cache that a release renames. Defaults to nil.
    ///
    /// While old and new instances run side by side, `invalidate` and `removeAll` on either cache apply to both caches. The new instances
    /// announce this link, so the old instances need no change. Values are not carried over, and both caches must have the same keys.
    /// The old cache is discarded once no instance uses it. See `docs/values.md, "Renaming a cache"`.
    public var replaces: String?
    /// Whether to compare a sample of recently read values with the data source, as in `.every(.seconds(10))`. A stale value is removed
    /// and reported. Audits need a loader. Defaults to `.off`, because loaders can be expensive.
    public var audit = Audit.off
    /// The instance that runs the cache's loader after a miss. Defaults to ``LoadsOn/caller``.
    public var loadsOn = LoadsOn.caller
    /// Whether another instance may start loading a key while a slow load of it is still running. Defaults to true, so a loader or a
    /// `getOrLoad` closure must be safe to repeat.
    ///
    /// Turn this off for work such as spending a single-use token. Readers then wait for a stuck load until ``loadTimeout``, and throw.
    /// A crash, a deploy or an invalidation can still repeat a load (`docs/reference/loaders.md, "Turning second loads off"`).
    public var allowsSecondLoads = true
    /// The names of the caches in ``dependsOn``.
    package var inputNames: [String] = []
    /// Whether ``memoryMax`` also applies on peers that store the cache's values without having registered the cache.
    package var announcesMemoryMax = false
    package var purpose = Purpose.cache
    let preset: Preset

    init(_ preset: Preset, ttl: Duration?, copies: Int) {
        self.preset = preset
        self.ttl = ttl
        self.copies = copies
    }

    /// The preset that made the options. Unlike a `CacheKind`, it can hold invalid quorums, which the registration then reports.
    enum Preset: Hashable {
        case reloadable
        case cacheOnly
        case bestEffort
        case strict(readFrom: Int, ackedBy: Int)
    }

    /// What the options are used for, which decides which of them can have an effect.
    package enum Purpose: Hashable {
        /// A ``Cache``, or a cache that this peer hosts.
        case cache
        /// A call without options or a loader, which asks for an existing ``Cache``.
        case lookup
        /// A ``CodableStore`` or a Redis database. They load nothing, and have no near cache.
        case store
        /// A ``SessionStore``, which loads nothing.
        case sessions
        /// A response cache.
        case pages
    }

    /// What a cache sends to ``CachePeerConfiguration/otherRegions`` after a write.
    public enum AcrossRegions: Hashable, Sendable {
        /// Sends nothing, so each region has independent values.
        case nothing
        /// Sends the keys that were written or removed, and the other regions invalidate them.
        case removals
        /// Sends the keys as `removals` does, and then the written values (up to 256 KiB each). Use this if the cache has no loader or its
        /// loads are expensive. Do not use it with more than one other region.
        case values
    }

    /// The instance that runs a cache's loader after a miss. Either way, all readers of a key share one load.
    public enum LoadsOn: Hashable, Sendable {
        /// The instance of the first reader. A read fails only if its own instance's loader fails, and it throws that loader's error.
        case caller
        /// The key's owner, unless it is sick or overloaded. Use this if the loader keeps state for each key, such as an open file. The
        /// owner's delays then reach the readers on all instances, and its errors arrive there as `.loadFailed`.
        case owner
    }
}

extension CacheOptions: CacheSettings {
    private static let defaultNearFor = Duration.seconds(1)
    private static let defaultSourceLag = Duration.seconds(5)

    package var kind: CacheKind {
        switch preset {
        case .reloadable:
            return .reloadable
        case .cacheOnly:
            return .cacheOnly
        case .bestEffort:
            return .bestEffort
        case .strict(let readFrom, let ackedBy):
            // The registration of invalid sizes fails, so that cache stores nothing.
            guard let sizes = QuorumSizes(copies: copies, readFrom: readFrom, ackedBy: ackedBy) else { return .bestEffort }
            return .strict(sizes)
        }
    }

    package var effectiveNearFor: Duration {
        switch preset {
        case .reloadable, .bestEffort:
            nearFor ?? (purpose == .store ? .zero : Self.defaultNearFor)
        case .cacheOnly, .strict:
            nearFor ?? .zero
        }
    }

    package var usesReadLeases: Bool { preset == .cacheOnly && nearFor == nil && purpose != .store }
    package var effectiveSourceLag: Duration { sourceLag ?? Self.defaultSourceLag }
    /// The stale window (``staleFor``) in store ticks, rounded up.
    package var staleWindow: TickSpan { TickSpan(roundingUp: TimeSpan(staleFor)) }
    package var loadsOnOwner: Bool { loadsOn == .owner }
    package var sendsRemovalsToRegions: Bool { acrossRegions != .nothing }
    package var sendsValuesToRegions: Bool { acrossRegions == .values }
    package var auditSchedule: AuditSchedule? { audit.schedule }
}
