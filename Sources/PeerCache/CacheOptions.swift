package import PeerCacheEngine

/// How one cache behaves. Give a cache the same options on all peers.
public struct CacheOptions: Sendable, Hashable {
    /// Time to live of an entry, counted from its write, or from the start of its load; nil: until evicted. Default nil. Zero or less:
    /// every entry is expired at once. Above four years it counts as four years. An entry ends up to 64 ms early, the step of the store's
    /// clock: a shorter life may be over at once.
    public var ttl: Duration?
    /// Peers that hold each entry (N), 1...7. Default 2: a killed peer's keys are answered from their copies.
    public var copies: Int
    /// Holders asked by a read (R). More than 1 only in strict caches: `readFrom` + `ackedBy` above `copies`. In a strict cache no read
    /// returns a value that a completed write has replaced or removed, whatever crashes or is cut off. In return, reads need `readFrom`
    /// holders and writes `ackedBy`, and the cache keeps no near copies unless ``nearFor`` is set. Recommended for strict caches:
    /// `copies: 3, readFrom: 2, ackedBy: 2`. Default 1.
    public var readFrom: Int
    /// Holders that have stored a write before it returns (W), the owner among them. If the cluster has fewer holders, a fast cache waits
    /// for all of them, and a strict cache throws. Default 1.
    public var ackedBy: Int
    /// How long a decoded object of any key may be used in this process without asking the owner; zero: no near copies. Default nil: 1 s, but
    /// none when `readFrom` + `ackedBy` > `copies`, as a near hit asks nobody.
    ///
    /// If a key is written, removed or loaded again, its owner tells the processes that have near copies within milliseconds. If a process
    /// may have missed such a message, it uses no near copy from that owner. So `nearFor` limits staleness only if an owner is cut off and
    /// does not know it.
    public var nearFor: Duration?
    /// One in this many near hits is compared with the value at the key's owner, 0...1,000,000,000, rounded up to a power of two; 0: none.
    /// ``CachePeer/snapshot()`` says how many were outdated. Default 4,096; at most 640 requests per second.
    public var nearSampling: Int
    /// The most memory that this peer's store gives to the cache's values, including the overhead of each entry (<doc:Memory>), at least 1
    /// MiB; nil: as much as the other caches leave. A ceiling and not a reserve. Values larger than it are not stored; near copies do not
    /// count. At most 64 caches of a peer can have this limit: a further one fails with `.invalidConfiguration`. Need not be equal on all
    /// peers. Default nil.
    public var memoryMax: CachePeerConfiguration.ByteCount?
    /// How long a loader may take, 1 ms...10 min. After that it is cancelled, the reads that wait for it fail, and the key can be loaded
    /// again. If a loader ignores the cancellation, it counts towards ``CachePeerConfiguration/Limits/loadsMax`` until it ends. If such
    /// loaders reach that limit, no cache loads anything; `loaders_running`, `loads_refused_total` and a warning show that. So give the
    /// calls inside a loader a timeout of their own. Default 10 s.
    public var loadTimeout: Duration
    /// If this share (0..<1) of a value's time to live is over, a read also starts a new load in the background. So reads of frequently
    /// used keys never wait for the loader. The exact moment differs from key to key: it lies between this share and halfway from there to
    /// the expiry. Default nil: never.
    public var refreshAt: Double?
    /// How long after its expiry a value may be returned if the loader fails, times out or is slow (``softTimeout``), up to 365 days. A
    /// removed value is never returned. Expired values take memory like others. Default zero.
    public var staleFor: Duration
    /// How long a read waits for the loader if it can return an expired value instead; the load goes on. Default nil: the read waits until
    /// the load ends. Zero: it does not wait.
    public var softTimeout: Duration?
    /// How long the cache remembers that the loader returned nil for a key, up to 365 days. Default zero: each read asks the loader again.
    public var absentFor: Duration
    /// Whether the cache uses ``CachePeerConfiguration/tier``. Strict caches cannot: the tier could return a value that was replaced.
    /// Default nil: a fast cache uses the tier if there is one.
    public var tier: Bool?
    /// What ``CachePeerConfiguration/otherRegions`` hear of writes. Strict caches never tell them anything. Default `.removals`.
    public var acrossRegions: AcrossRegions
    /// How far the database that the loader asks may be behind those of ``CachePeerConfiguration/otherRegions``, up to ten minutes. If a
    /// value is loaded within this time after a removal, it is loaded again when that time is over. Without effect where there are no other
    /// regions. Default 5 s.
    public var sourceLag: Duration
    /// Whether all readers of this process may get the same object, if the values are objects of a class. Set it if no object is ever
    /// changed after it was made: then near copies need no decoding. Without effect for other values. Default false: each read decodes an
    /// object of its own.
    public var sharesObjects: Bool
    /// Set it if the keys are secret, as the ids of sessions are. Such keys are in no page, log, span or text of an error. The cache still
    /// stores keys as they are, so pass it hashes of the secrets. Default false.
    public var keysAreSecret: Bool
    /// Each value expires sooner by up to this share of ``ttl`` (0..<1), so that values that were stored together do not expire together.
    /// The amount depends on the key and the moment, and is the same for all copies. It has no effect on a time to live that a call or a
    /// loader passes, on ``Cache/touch(_:ttl:)``, or on writes of Redis clients and session storages. Default 0.
    public var ttlJitter: Double
    /// Whether a read throws `.peerUnreachable` if no peer that could have the value answers, in place of returning nil. For caches without a loader whose
    /// values are nowhere else, such as sessions: otherwise a user can seem to be logged out while an instance is lost or starts. Default false.
    public var throwsIfUnreachable: Bool
    /// The name of the cache that this one replaces, for the deploy that changes a cache's name, value type or codec. Default nil.
    ///
    /// While old and new instances run side by side, `invalidate` and `removeAll` on either cache also apply to the other one. The old
    /// instances learn this from the new ones and need no change. Values are not carried over, and both caches must have the same keys.
    /// Remove the option in a later deploy. See <doc:ChangingCaches>.
    public var replaces: String?

    /// Options; each has a default.
    public init(
        ttl: Duration? = nil, copies: Int = 2, readFrom: Int = 1, ackedBy: Int = 1, nearFor: Duration? = nil,
        nearSampling: Int = 4096, memoryMax: CachePeerConfiguration.ByteCount? = nil, loadTimeout: Duration = .seconds(10),
        refreshAt: Double? = nil, staleFor: Duration = .zero, softTimeout: Duration? = nil, absentFor: Duration = .zero,
        tier: Bool? = nil, acrossRegions: AcrossRegions = .removals, sourceLag: Duration = .seconds(5),
        sharesObjects: Bool = false, keysAreSecret: Bool = false, ttlJitter: Double = 0, throwsIfUnreachable: Bool = false,
        replaces: String? = nil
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
        self.sourceLag = sourceLag
        self.sharesObjects = sharesObjects
        self.keysAreSecret = keysAreSecret
        self.ttlJitter = ttlJitter
        self.throwsIfUnreachable = throwsIfUnreachable
        self.replaces = replaces
    }

    /// The numbers of a strict cache: `readFrom` + `ackedBy` above `copies`. Nil: the cache is a fast one, as is every cache of one copy.
    package var scheme: QuorumScheme? { copies > 1 ? QuorumScheme(copies: copies, readFrom: readFrom, ackedBy: ackedBy) : nil }

    /// ``nearFor``, or its default.
    package var nearLife: Duration { nearFor ?? (scheme != nil ? .zero : .seconds(1)) }

    /// ``staleFor`` in the store's ticks, rounded up.
    package var afterlife: UInt32 {
        UInt32(clamping: (UInt64(staleFor.millisecondsRoundedUp) + Tick.milliseconds - 1) / Tick.milliseconds)
    }

    /// The most holders an entry can have.
    static let copiesMax = PlacementUpdater.copiesMax

    func validate(cache: String) throws(PeerCacheError) {
        func check(_ isValid: Bool, _ property: String, _ value: Any, _ allowed: String) throws(PeerCacheError) {
            if !isValid { throw PeerCacheError(.invalidConfiguration, "cache \"\(cache)\": \(property) is \(value); \(allowed)") }
        }
        let nameBytes = cache.utf8.count
        try check(1...128 ~= nameBytes, "the name's length", "\(nameBytes) bytes", "use a name of 1...128 bytes of UTF-8")
        if let replaces {
            let isValid = 1...128 ~= replaces.utf8.count && replaces != cache
            try check(isValid, "replaces", "\"\(replaces)\"", "use the cache's former name, and give this cache a new one")
        }
        try check(1...Self.copiesMax ~= copies, "copies", copies, "use 1...\(Self.copiesMax)")
        try check(1...copies ~= readFrom, "readFrom", readFrom, "use 1...\(copies): not more holders than `copies`")
        try check(1...copies ~= ackedBy, "ackedBy", ackedBy, "use 1...\(copies): not more holders than `copies`")
        try check(
            readFrom == 1 || scheme != nil, "readFrom", readFrom,
            "reads from several holders want readFrom + ackedBy above `copies` (\(copies)); raise `ackedBy`, or use 1")
        if let memoryMax {
            try check(
                memoryMax.bytes >= ByteStore.quotaMin, "memoryMax", "\(memoryMax.bytes) bytes",
                "use at least \(ByteStore.quotaMin) bytes, for example .megabytes(1), or nil")
        }
        try check(
            tier != true || scheme == nil, "tier", true,
            "a strict cache (readFrom + ackedBy > copies) cannot use one, as it could return what was replaced; use nil or false")
        try check(nearLife >= .zero, "nearFor", nearLife, "use zero (no near copies) or more")
        try check(0...1_000_000_000 ~= nearSampling, "nearSampling", nearSampling, "use 0 (none) or one hit in up to 1000000000")
        try check(
            loadTimeout >= .milliseconds(1) && loadTimeout <= .seconds(600), "loadTimeout", loadTimeout, "use 1 ms...600 s")
        if let refreshAt { try check(0..<1 ~= refreshAt, "refreshAt", refreshAt, "use a share of the time to live, 0..<1, or nil") }
        try check(0..<1 ~= ttlJitter, "ttlJitter", ttlJitter, "use a share of the time to live, 0..<1")
        if let softTimeout { try check(softTimeout >= .zero, "softTimeout", softTimeout, "use zero or more, or nil") }
        try check(.zero ... .seconds(600) ~= sourceLag, "sourceLag", sourceLag, "use zero...10 min")
        let year = Duration.seconds(365 * 86_400)
        try check(.zero...year ~= staleFor, "staleFor", staleFor, "use zero...365 days")
        try check(.zero...year ~= absentFor, "absentFor", absentFor, "use zero...365 days")
    }
}

extension CacheOptions {
    /// What ``CachePeerConfiguration/otherRegions`` hear of the writes of a cache.
    public enum AcrossRegions: Hashable, Sendable {
        /// Nothing: each region has values of its own.
        case nothing
        /// Which keys were written or removed: they drop what they hold of these.
        case removals
        /// As `removals`, and then the values that were written, up to 256 KiB each. For caches without a loader, and where loads are expensive; with one
        /// other region only.
        case values
    }
}

extension CacheOptions: CacheSettings {
    package var sendsRemovalsToRegions: Bool { acrossRegions != .nothing }
    package var sendsValuesToRegions: Bool { acrossRegions == .values }
}
