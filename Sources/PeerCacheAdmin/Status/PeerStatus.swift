/// The status that a peer reports to the admin pages of other peers. It is sent as JSON, so fields must never be renamed and new fields
/// must be optional. An optional field is nil if the peer does not report it.
package struct PeerStatus: Codable, Sendable {
    package var id: String
    package var name: String
    package var zone: String
    package var address: String
    /// The peer's uptime in seconds.
    package var seconds: Int
    /// The reasons why the peer is not ready. This is empty if it is ready.
    package var reasons: [String]
    /// The hexadecimal digest of the peer's member list.
    package var digest: String
    /// The number of seconds since the digest last changed.
    package var digestSeconds: Int
    package var ownedSlots: Int
    /// The slot counts that `PeerSnapshot` documents as `slotsUnsettled`, `slotsOwed`, `slotsDirty` and `slotsSilent`.
    package var unsettled: Int
    package var owed: Int
    package var dirty: Int
    package var silent: Int
    package var storeBytes: Int
    package var storeLimit: Int
    package var entries: Int
    package var nearEntries: Int
    package var connections: Int
    /// The number of unencrypted connections, including those of observers.
    package var plainConnections: Int
    package var loadersRunning: Int
    package var regions: [Region]
    package var residentBytes: Int?
    /// The number of seconds that the statistics below cover. This is one minute unless the peer started more recently.
    package var window: Double
    /// The CPU usage as a fraction of one core.
    package var processor: Double?
    /// The p99 event-loop delay, in milliseconds.
    package var loopDelay: Double?
    package var evictions: UInt64
    package var caches: [Cache]
    /// The number of caches omitted from `caches` for lack of space. The least used caches are omitted first.
    package var cachesLeftOut: Int
    package var hotKeys: [HotKey]
    /// The numbers of reads and loads in each recent ten-second period, oldest first.
    package var readTrend: [UInt64]
    package var loadTrend: [UInt64]
    /// The hits that would have been misses with half the memory.
    package var hitsLostByHalf: Double
    /// The misses that would have been hits with double the memory.
    package var hitsGainedByDouble: Double
    /// The number of key and tag invalidations that no owner has acknowledged yet.
    package var unconfirmedRemovals: Int
    package var settings: Settings?
    /// The Redis port's statistics, or nil if the peer has no Redis port.
    package var redisClients: RedisClients?
    /// The ``reasons`` that say that another peer refuses to let this one join.
    package var joinRejections: [String]
    /// The faults that the peer observes.
    package var conditions: [Condition]
    /// Whether the peer has given up its keys because other peers found it slow.
    package var hasSteppedBack: Bool
    /// This is nil if the status would otherwise not fit in a frame.
    package var features: FeatureReport?

    package init(
        id: String,
        name: String,
        zone: String,
        address: String,
        seconds: Int,
        reasons: [String],
        digest: String,
        digestSeconds: Int,
        ownedSlots: Int,
        unsettled: Int,
        owed: Int,
        dirty: Int,
        silent: Int,
        storeBytes: Int,
        storeLimit: Int,
        entries: Int,
        nearEntries: Int,
        connections: Int,
        plainConnections: Int = 0,
        loadersRunning: Int,
        regions: [Region] = [],
        residentBytes: Int? = nil,
        window: Double,
        processor: Double? = nil,
        loopDelay: Double? = nil,
        evictions: UInt64,
        caches: [Cache],
        cachesLeftOut: Int,
        hotKeys: [HotKey],
        readTrend: [UInt64],
        loadTrend: [UInt64],
        hitsLostByHalf: Double = 0,
        hitsGainedByDouble: Double = 0,
        unconfirmedRemovals: Int = 0,
        settings: Settings? = nil,
        redisClients: RedisClients? = nil,
        joinRejections: [String] = [],
        conditions: [Condition] = [],
        hasSteppedBack: Bool = false,
        features: FeatureReport? = nil
    ) {
        self.id = id
        self.name = name
        self.zone = zone
        self.address = address
        self.seconds = seconds
        self.reasons = reasons
        self.digest = digest
        self.digestSeconds = digestSeconds
        self.ownedSlots = ownedSlots
        self.unsettled = unsettled
        self.owed = owed
        self.dirty = dirty
        self.silent = silent
        self.storeBytes = storeBytes
        self.storeLimit = storeLimit
        self.entries = entries
        self.nearEntries = nearEntries
        self.connections = connections
        self.plainConnections = plainConnections
        self.loadersRunning = loadersRunning
        self.regions = regions
        self.residentBytes = residentBytes
        self.window = window
        self.processor = processor
        self.loopDelay = loopDelay
        self.evictions = evictions
        self.caches = caches
        self.cachesLeftOut = cachesLeftOut
        self.hotKeys = hotKeys
        self.readTrend = readTrend
        self.loadTrend = loadTrend
        self.hitsLostByHalf = hitsLostByHalf
        self.hitsGainedByDouble = hitsGainedByDouble
        self.unconfirmedRemovals = unconfirmedRemovals
        self.settings = settings
        self.redisClients = redisClients
        self.joinRejections = joinRejections
        self.conditions = conditions
        self.hasSteppedBack = hasSteppedBack
        self.features = features
    }

    /// One cache's activity on this peer in the last minute, and its current size.
    package struct Cache: Codable, Sendable {
        package var name: String
        package var isStrict: Bool
        package var copies: Int
        /// `near`, `own` and `peer` count the reads that were served by the near cache, the local store and another peer, respectively.
        package var near: UInt64
        package var own: UInt64
        package var peer: UInt64
        package var misses: UInt64
        package var loads: UInt64
        package var loadErrors: UInt64
        package var refused: UInt64
        package var writes: UInt64
        /// The latency histogram of reads that missed the near cache, with the buckets of ``DurationBuckets/calls``.
        package var reads: [UInt64]
        /// The latency histogram of loads, with the buckets of ``DurationBuckets/loads``.
        package var loaders: [UInt64]
        package var entries: Int
        package var bytes: Int
        package var evictions: UInt64
        /// Whether evictions lose data. This is assumed for a cache that is not reloadable if its keys are secret.
        package var isIrreplaceable: Bool
        package var keysAreSecret: Bool
        package var failure: LoadFailure?
        package var costs: Costs?
        /// Whether the peer has a loader for this cache, or has run a caller's loader.
        package var hasLoader: Bool
        package var audit: Audit?
        /// Whether this is a response cache, whose keys have the format of ``PageKey``.
        package var storesPages = false
        /// The reads that the peer has answered with a cached nil. The peers of their readers count them in `misses`.
        package var nilHits: UInt64 = 0
        /// This is nil if the peer only hosts the cache.
        package var profile: CacheProfile?
        /// The misses by the raw value of their ``MissCause``. Causes that did not occur are left out.
        package var missCauses: [String: UInt64] = [:]

        package init(
            name: String,
            isStrict: Bool,
            copies: Int,
            near: UInt64,
            own: UInt64,
            peer: UInt64,
            misses: UInt64,
            loads: UInt64,
            loadErrors: UInt64,
            refused: UInt64,
            writes: UInt64,
            reads: [UInt64],
            loaders: [UInt64],
            entries: Int,
            bytes: Int,
            evictions: UInt64 = 0,
            isIrreplaceable: Bool = false,
            keysAreSecret: Bool = false,
            failure: LoadFailure? = nil,
            costs: Costs? = nil,
            hasLoader: Bool = false
        ) {
            self.name = name
            self.isStrict = isStrict
            self.copies = copies
            self.near = near
            self.own = own
            self.peer = peer
            self.misses = misses
            self.loads = loads
            self.loadErrors = loadErrors
            self.refused = refused
            self.writes = writes
            self.reads = reads
            self.loaders = loaders
            self.entries = entries
            self.bytes = bytes
            self.evictions = evictions
            self.isIrreplaceable = isIrreplaceable
            self.keysAreSecret = keysAreSecret
            self.failure = failure
            self.costs = costs
            self.hasLoader = hasLoader
        }
    }

    /// The results of one cache's audits in the last hour.
    package struct Audit: Codable, Sendable {
        package var checked: Int
        package var stale: Int
        /// The age of the oldest stale value when it was found.
        package var oldestSeconds: Int

        package init(checked: Int, stale: Int, oldestSeconds: Int) {
            self.checked = checked
            self.stale = stale
            self.oldestSeconds = oldestSeconds
        }
    }

    /// A series of failed loads of one cache, which the admin page reports as a finding.
    package struct LoadFailure: Codable, Sendable, Hashable {
        /// The message of the last error, truncated to 200 characters.
        package var text: String
        /// The number of seconds since the first of these failures.
        package var seconds: Int
        /// The seconds left until the first key can no longer be served stale. This is 0 if the stale window has ended or is disabled.
        package var staleSeconds: Int

        package init(text: String, seconds: Int, staleSeconds: Int) {
            self.text = text
            self.seconds = seconds
            self.staleSeconds = staleSeconds
        }

        package static let textMax = 200
    }

    /// A remote region to which the peer reports its writes. The fields mirror those of the public `PeerSnapshot.Region`.
    package struct Region: Codable, Sendable {
        package var name: String
        package var isReached: Bool
        package var behindMilliseconds: Int64
        package var keysWaiting: Int

        var delay: Duration { .milliseconds(behindMilliseconds) }

        package init(name: String, isReached: Bool, behindMilliseconds: Int64, keysWaiting: Int) {
            self.name = name
            self.isReached = isReached
            self.behindMilliseconds = behindMilliseconds
            self.keysWaiting = keysWaiting
        }
    }

    /// The activity of a peer's Redis ports, summed over all of them. Rates cover the last minute.
    package struct RedisClients: Codable, Sendable, Hashable {
        package var clients = 0
        package var clientsMax = 0
        package var commandsPerSecond = 0.0
        /// The number of connections refused in the last minute.
        package var refusedConnections = 0

        package init(clients: Int = 0, clientsMax: Int = 0, commandsPerSecond: Double = 0.0, refusedConnections: Int = 0) {
            self.clients = clients
            self.clientsMax = clientsMax
            self.commandsPerSecond = commandsPerSecond
            self.refusedConnections = refusedConnections
        }

        /// A copy with clamped values, so that summing other peers' reports cannot overflow.
        var bounded: RedisClients {
            RedisClients(
                clients: PeerStatus.bounded(clients),
                clientsMax: PeerStatus.bounded(clientsMax),
                commandsPerSecond: PeerStatus.bounded(commandsPerSecond),
                refusedConnections: PeerStatus.bounded(refusedConnections)
            )
        }
    }

    /// A frequently read key, as listed on the admin pages.
    package struct HotKey: Codable, Sendable, Hashable {
        package var cache: String
        /// The key as text, truncated to 64 characters.
        package var key: String
        /// The fraction of this peer's reads that were for this key, estimated by sampling. Near-cache hits count as reads.
        package var share: Double
        package var readsPerSecond: Double

        package init(cache: String, key: String, share: Double, readsPerSecond: Double) {
            self.cache = cache
            self.key = key
            self.share = share
            self.readsPerSecond = readsPerSecond
        }
    }
}
