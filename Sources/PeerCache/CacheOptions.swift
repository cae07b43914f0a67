package import PeerCacheEngine

/// The expiry, replication and loading settings of one cache. Use the same options for a cache on all peers.
///
/// Start with the preset for your kind of cache: ``reloadable(ttl:)``, ``cacheOnly(ttl:)`` or ``strict(ttl:)``. Sessions have
/// ``sessions(ttl:)``. To change further options, set their properties:
///
/// ```swift
/// var options = CacheOptions.reloadable(ttl: .minutes(5))
/// options.staleFor = .hours(1)
/// ```
public struct CacheOptions: Sendable, Hashable {
    /// The time to live of an entry, at most four years. It counts from the write, or from the start of the load. With zero or less,
    /// entries expire immediately. An entry can expire up to 64 ms early, because that is the resolution of the store's clock. Defaults to
    /// nil, which keeps entries until they are evicted.
    public var ttl: Duration?
    /// The number of replicas of each entry (N), 1...7. Defaults to 2, so that a replica can serve the keys of a peer that has crashed.
    public var copies: Int
    /// The number of replicas that a read consults (R). Defaults to 1. A higher number requires a *strict* cache, which is a cache whose
    /// `readFrom` + `ackedBy` exceeds `copies`. The preset ``strict`` has the recommended settings.
    ///
    /// Once a write has completed, a strict cache never returns the old value, even after a crash or a partition. In exchange, a read must
    /// reach `readFrom` replicas and a write must reach `ackedBy` replicas. The near cache is off unless ``nearFor`` is set.
    public var readFrom: Int
    /// The number of replicas, including the owner, that must store a write before it returns (W). Defaults to 1. If the key has fewer
    /// replicas than that, a primary-backup cache waits for all of them, and a strict cache throws.
    public var ackedBy: Int
    /// How long an instance that is paused or cut off may still serve an old value from its near cache. Defaults to nil, which means 1 s.
    /// Setting it to zero disables the near cache, and keeps replicas from reading their own copies. In a strict cache, nil means zero,
    /// because a near-cache hit consults no replica.
    ///
    /// A healthy instance has dropped the old value by the time that a change returns. While a process reads from its near cache, it
    /// regularly asks each owner to confirm that no invalidation was lost. It stops using an owner's entries `nearFor` after the last
    /// confirmed request. Entries therefore last much longer than `nearFor`, and raising it gains few hits. In a strict cache, entries are
    /// not confirmed, and expire after `nearFor`.
    ///
    /// With ``cacheOnly(ttl:)`` and ``sessions(ttl:)``, this is zero, but the near cache is on, and no instance serves an old value from
    /// it. Setting this property replaces that behavior.
    public var nearFor: Duration? {
        didSet { preset.usesReadLeases = false }
    }
    /// How often a near-cache hit is checked against the owner's value. The default of 4,096 checks one hit in 4,096, and zero disables the
    /// checks. The number can be 0...1,000,000,000, and is rounded up to a power of two. ``CachePeer/snapshot()`` reports how many of the
    /// checked hits were stale. The checks send at most 640 requests per second. With zero, the admin page also leaves near-cache hits out
    /// of its list of the most read keys.
    public var nearSampling: Int
    /// The most memory that this cache may use in this peer's store, including the overhead per entry (`memory.md`). The minimum is 1 MiB.
    /// Defaults to nil, which lets the cache use all memory that other caches leave free. The limit reserves no memory, excludes the near
    /// cache and may differ between peers. Values larger than the limit are not stored. At most 64 caches per peer can have a limit, and
    /// any further cache with a limit fails with `.invalidConfiguration`.
    public var memoryMax: CachePeerConfiguration.ByteCount?
    /// How long a loader may run, 1 ms...10 min. Defaults to 10 s. After the timeout, the loader is cancelled, the waiting reads fail, and
    /// the key can be loaded again. A loader that ignores cancellation counts towards ``CachePeerConfiguration/Limits/loadsMax`` until it
    /// returns. If enough loaders hang to reach that limit, no cache can load. The peer then logs a warning, and the metrics
    /// `loaders_running` and `loads_refused_total` show the problem. To prevent this, give the calls inside a loader their own timeouts.
    public var loadTimeout: Duration
    /// When to refresh a value in the background, as a fraction (0..<1) of its time to live. A read after this point starts a refresh, so
    /// reads of hot keys never wait for the loader. Jitter delays the point by up to half of the remaining time. With 0.8, for example, the
    /// point lies between 80 % and 90 % of the time to live. Defaults to nil, which disables refreshes.
    public var refreshAt: Double?
    /// How long a value may still be served after it expires, up to 365 days. The cache serves it only if the loader fails, times out or is
    /// slow (``softTimeout``). Removed values are never served. Expired values use memory like fresh ones. Defaults to zero.
    public var staleFor: Duration
    /// How long a read waits for the loader before it serves an expired value, if there is one. The load continues in the background. With
    /// zero, the read does not wait. Defaults to nil, which waits until the load finishes.
    public var softTimeout: Duration?
    /// How long to remember that the loader returned nil for a key, up to 365 days. Defaults to zero, so every read calls the loader again.
    public var absentFor: Duration
    /// Whether the cache uses ``CachePeerConfiguration/tier``. Strict caches cannot, because the tier could return a replaced value.
    /// Defaults to nil, in which case a primary-backup cache uses the tier if one is configured.
    public var tier: Bool?
    /// How writes propagate to ``CachePeerConfiguration/otherRegions``. Strict caches send nothing. Defaults to `.removals`.
    public var acrossRegions: AcrossRegions
    /// How far the database that the loader reads may lag behind a change, up to ten minutes. Set this if the loader reads a replica.
    /// After an invalidation, loads may return the old data until this time has passed, so their values expire at the end of that time.
    ///
    /// If you do not set it, it is 5 s, and applies only with ``CachePeerConfiguration/otherRegions``, and to invalidations without a
    /// version in a cache with source versions.
    public var sourceLag: Duration {
        get { sourceLagSetting.duration }
        set { sourceLagSetting = SourceLagSetting(explicit: newValue) }
    }
    var sourceLagSetting: SourceLagSetting
    /// Whether all readers in this process may share one instance of a class-typed value. Enable this if the objects are never mutated, so
    /// that near-cache hits need no decoding. Ignored for other values. Defaults to false, so each read decodes its own object.
    public var sharesObjects: Bool
    /// Whether the keys are secret, like session IDs. Secret keys never appear on the admin page or in logs, spans and error messages. The
    /// cache still stores keys unchanged, so use hashes of the secrets as keys. Defaults to false.
    public var keysAreSecret: Bool
    /// The largest fraction (0..<1) by which a value's ``ttl`` is shortened, so that values stored together do not expire together. The
    /// amount depends on the key and the time, and is the same on all replicas. There is no jitter if a call or a loader specifies its own
    /// time to live. ``Cache/touch(_:ttl:)``, Redis clients and session stores do not use jitter either. Defaults to 0.
    public var ttlJitter: Double
    /// Whether a read throws `.peerUnreachable` instead of returning nil if no replica responds. Defaults to false. Enable this for
    /// values that exist only in the cache, such as sessions. Otherwise users can appear logged out while an instance is down or starting.
    /// Unless the cache has a loader, this also makes misses and writes throw while the tier is down.
    public var throwsIfUnreachable: Bool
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
    public var audit: Audit
    /// The instance that runs the cache's loader after a miss. Defaults to ``LoadsOn/caller``.
    public var loadsOn: LoadsOn
    /// Whether another instance may start loading a key while a slow load of it is still running. Defaults to true, so a loader or a
    /// `getOrLoad` closure must be safe to repeat.
    ///
    /// Turn this off for work such as spending a single-use token. Readers then wait for a stuck load until ``loadTimeout``, and throw.
    /// A crash, a deploy or an invalidation can still repeat a load (`docs/reference/loaders.md, "Turning second loads off"`).
    public var allowsSecondLoads: Bool
    /// The names of the caches in ``dependsOn``.
    package var inputNames: [String] = []
    /// Whether ``memoryMax`` also applies on peers that store the cache's values without having registered the cache.
    package var announcesMemoryMax = false
    var preset = PresetKind()

    /// Creates cache options. See the properties for the meaning of each parameter.
    public init(
        ttl: Duration? = nil,
        copies: Int = 2,
        readFrom: Int = 1,
        ackedBy: Int = 1,
        nearFor: Duration? = nil,
        nearSampling: Int = 4096,
        memoryMax: CachePeerConfiguration.ByteCount? = nil,
        loadTimeout: Duration = .seconds(10),
        refreshAt: Double? = nil,
        staleFor: Duration = .zero,
        softTimeout: Duration? = nil,
        absentFor: Duration = .zero,
        tier: Bool? = nil,
        acrossRegions: AcrossRegions = .removals,
        sourceLag: Duration? = nil,
        sharesObjects: Bool = false,
        keysAreSecret: Bool = false,
        ttlJitter: Double = 0,
        throwsIfUnreachable: Bool = false,
        version: Version? = nil,
        replaces: String? = nil,
        dependsOn: [any NamedCache] = [],
        audit: Audit = .off,
        loadsOn: LoadsOn = .caller,
        allowsSecondLoads: Bool = true
    ) {
        self.ttl = ttl
        self.copies = copies
        self.readFrom = readFrom
        self.ackedBy = ackedBy
        self.nearFor = nearFor
        self.nearSampling = nearSampling
        self.memoryMax = memoryMax
        self.loadTimeout = loadTimeout
        self.refreshAt = refreshAt
        self.staleFor = staleFor
        self.softTimeout = softTimeout
        self.absentFor = absentFor
        self.tier = tier
        self.acrossRegions = acrossRegions
        sourceLagSetting = SourceLagSetting(explicit: sourceLag)
        self.sharesObjects = sharesObjects
        self.keysAreSecret = keysAreSecret
        self.ttlJitter = ttlJitter
        self.throwsIfUnreachable = throwsIfUnreachable
        self.version = version
        self.replaces = replaces
        self.audit = audit
        self.loadsOn = loadsOn
        self.allowsSecondLoads = allowsSecondLoads
        self.dependsOn = dependsOn
    }

    /// The quorum sizes of a strict cache, or nil for a primary-backup cache. A cache with a single copy is always primary-backup.
    package var quorumSizes: QuorumSizes? { copies > 1 ? QuorumSizes(copies: copies, readFrom: readFrom, ackedBy: ackedBy) : nil }

    /// Whether the cache is strict although its options do not ask for quorum reads, which usually surprises the user.
    var isImplicitlyStrict: Bool { copies > 1 && ackedBy == copies && readFrom == 1 }

    package var effectiveNearFor: Duration { nearFor ?? (quorumSizes != nil ? .zero : .seconds(1)) }

    package var usesReadLeases: Bool { preset.usesReadLeases && quorumSizes == nil }

    /// Keeps values in the near cache only under read leases, so that they are never stale.
    mutating func enableReadLeases() {
        nearFor = .zero
        preset.usesReadLeases = true
    }

    /// The stale window (``staleFor``) in store ticks, rounded up.
    package var staleWindow: TickSpan { TickSpan(roundingUp: TimeSpan(staleFor)) }

    static let copiesMax = PlacementUpdater.copiesMax

    func validate(cache name: String) throws(PeerCacheError) {
        let cache = CacheName.base(of: name)
        let check = OptionCheck(cache: cache)
        try validateNames(cache: cache, check)
        try validateReplication(check)
        try validateStorage(check)
        try validateTiming(check)
        try validateInputs(cache: cache, check)
        try validateAudit(check)
    }

    /// Throws an error that names the cache, the option, its value and the allowed values, unless a condition holds.
    private struct OptionCheck {
        let cache: String

        func callAsFunction(_ isValid: Bool, _ property: String, _ value: Any, _ allowed: String) throws(PeerCacheError) {
            if !isValid {
                throw PeerCacheError(.invalidConfiguration, "cache \"\(cache)\": \(property) is \(value); \(allowed)")
            }
        }
    }

    private func validateNames(cache: String, _ check: OptionCheck) throws(PeerCacheError) {
        let nameBytes = cache.utf8.count
        try check(1...128 ~= nameBytes, "the name's length", "\(nameBytes) bytes", "use a name of 1...128 bytes of UTF-8")
        if let version, let obstacle = obstacleToVersions(ofCache: cache) {
            try check(false, "version", version, obstacle)
        }
        if let replaces {
            let isValid = 1...128 ~= replaces.utf8.count && replaces != cache
            try check(isValid, "replaces", "\"\(replaces)\"", "use the cache's former name, and give this cache a new one")
        }
    }

    private func validateReplication(_ check: OptionCheck) throws(PeerCacheError) {
        try check(1...Self.copiesMax ~= copies, "copies", copies, "use 1...\(Self.copiesMax)")
        try check(1...copies ~= readFrom, "readFrom", readFrom, "use 1...\(copies), because it cannot exceed `copies`")
        try check(1...copies ~= ackedBy, "ackedBy", ackedBy, "use 1...\(copies), because it cannot exceed `copies`")
        try check(
            readFrom == 1 || quorumSizes != nil,
            "readFrom",
            readFrom,
            "reading from several replicas requires readFrom + ackedBy > `copies` (\(copies)); raise `ackedBy`, or use 1"
        )
        try check(
            presetKind != .reloadable || quorumSizes == nil,
            "ackedBy",
            ackedBy,
            "readFrom + ackedBy > `copies` (\(copies)) would make this reloadable cache strict; raise `copies`, or start with `.strict`"
        )
    }

    private func validateStorage(_ check: OptionCheck) throws(PeerCacheError) {
        if let memoryMax {
            try check(
                memoryMax.bytes >= ByteStore.quotaMin,
                "memoryMax",
                "\(memoryMax.bytes) bytes",
                "use at least \(ByteStore.quotaMin) bytes, for example .megabytes(1), or nil"
            )
        }
        try check(
            tier != true || quorumSizes == nil,
            "tier",
            true,
            "a strict cache (readFrom + ackedBy > copies) cannot use a tier, which could return stale values; use nil or false"
        )
        try check(effectiveNearFor >= .zero, "nearFor", effectiveNearFor, "use zero (no near cache) or more")
        try check(0...1_000_000_000 ~= nearSampling, "nearSampling", nearSampling, "use 0 (no sampling) or 1...1000000000")
    }

    private func validateTiming(_ check: OptionCheck) throws(PeerCacheError) {
        let loadTimeoutRange = Duration.milliseconds(1)...Duration.seconds(600)
        try check(loadTimeoutRange.contains(loadTimeout), "loadTimeout", loadTimeout, "use 1 ms...600 s")
        if let refreshAt {
            try check(0..<1 ~= refreshAt, "refreshAt", refreshAt, "use a fraction of the TTL, 0..<1, or nil")
        }
        try check(0..<1 ~= ttlJitter, "ttlJitter", ttlJitter, "use a fraction of the TTL, 0..<1")
        if let softTimeout {
            try check(softTimeout >= .zero, "softTimeout", softTimeout, "use zero or more, or nil")
        }
        let sourceLagMax = Duration.minutes(10)
        try check(.zero...sourceLagMax ~= sourceLag, "sourceLag", sourceLag, "use zero...10 min")
        let year = Duration.hours(365 * 24)
        try check(.zero...year ~= staleFor, "staleFor", staleFor, "use zero...365 days")
        try check(.zero...year ~= absentFor, "absentFor", absentFor, "use zero...365 days")
    }

    private func validateInputs(cache: String, _ check: OptionCheck) throws(PeerCacheError) {
        guard !inputNames.isEmpty else { return }
        let nameBytesMax = WireLimits.cacheNameBytesMax
        let isValid = inputNames.count <= WireCache.inputsMax && inputNames.allSatisfy { 1...nameBytesMax ~= $0.utf8.count }
        try check(isValid, "dependsOn", inputNames, "list at most \(WireCache.inputsMax) caches, with names of 1...\(nameBytesMax) bytes")
        try check(!inputNames.contains(cache), "dependsOn", inputNames, "a cache cannot depend on itself; use tags instead")
        try check(quorumSizes == nil, "dependsOn", inputNames, "a strict cache cannot depend on other caches; use a fast cache")
    }

    private func validateAudit(_ check: OptionCheck) throws(PeerCacheError) {
        if let audit = audit.schedule {
            let intervalRange = Duration.milliseconds(100)...Duration.hours(24)
            let graceRange = Duration.milliseconds(100)...Duration.hours(1)
            try check(intervalRange.contains(audit.interval), "audit's interval", audit.interval, "use 100 ms...1 day")
            try check(1...Auditor.keysMax ~= audit.keys, "audit's number of keys", audit.keys, "use 1...\(Auditor.keysMax)")
            try check(graceRange.contains(audit.grace), "audit's grace", audit.grace, "use 100 ms...1 h")
        }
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
    package var presetKind: CacheKind? {
        get { preset.kind }
        set { preset.kind = newValue }
    }

    package var loadsOnOwner: Bool { loadsOn == .owner }
    package var sendsRemovalsToRegions: Bool { acrossRegions != .nothing }
    package var sendsValuesToRegions: Bool { acrossRegions == .values }
    package var auditSchedule: AuditSchedule? { audit.schedule }
}
