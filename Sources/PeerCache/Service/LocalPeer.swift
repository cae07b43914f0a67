internal import Logging
internal import PeerCacheCore
internal import PeerCacheMembership
internal import PeerCacheNearCache
internal import PeerCacheProtocol
internal import PeerCacheStore
internal import PeerCacheTransport
internal import Synchronization

/// What the caches of one peer share: stores, clock, routing, connections, loads. Knows nothing of types.
final class LocalPeer: Sendable {
    let configuration: CachePeerConfiguration
    let clock: ClusterClock
    let store: ByteStore
    let near: NearStore
    let coherence: NearCoherence
    let copies = CopyTracker()
    let writeFence = WriteFence()
    let recentReads = RecentReads()
    let journal: WriteJournal
    let pendingRemovals: PendingRemovals
    let tagForwarder = TagRemovalForwarder()
    let cacheLinks = CacheLinks()
    let valueBytesMax: Int
    /// Which limit ``valueBytesMax`` is, and what to change.
    var valueLimit: String {
        let limit = configuration.limits.valueBytesMax, names = configuration.names
        return valueBytesMax == limit
            ? "the limit is \(limit): raise \(names.valueBytesMax) on all peers"
            : "the limit is \(valueBytesMax), an eighth of the store, which has three quarters of \(names.memory): raise \(names.memory) on all peers"
    }
    /// Wakes whoever waits for another phase, member list, placement, connection, or state of a slot.
    let changes = ChangeSignal()
    let life: PeerLife
    let directory: ConnectionDirectory
    let table: RoutingTable
    let updater = PlacementUpdater()
    let placementGate = PlacementGate()
    let replicator: Replicator
    let voters: VoterDriver
    let lease: LeaseKeeper
    /// Runs the loaders of all caches. One that ignores cancellation counts until it ends.
    let loaders: TaskOwner
    /// Calls of loaders that take many keys at once, which may also ignore cancellation.
    let batches: TaskOwner
    /// Runs what answers a request after it has asked other peers.
    let tasks = TaskOwner(countMax: 16_384)
    /// Runs answers to requests for many keys that wait for loads: these can be many, and must not hold up writes.
    let batchAnswers = TaskOwner(countMax: 16_384)
    /// The way to the store behind the cluster; nil: there is none, or this peer owns nothing.
    let tier: Tier?
    /// Other regions; nil: there are none, or this peer owns nothing.
    let regions: Regions?
    let events = EventBroadcast()
    let counters = StripedCounters<PeerCounter>()
    let metrics: PeerMetrics
    let logger: Logger
    let hashKey: HashKey

    struct Caches {
        /// Those that could be made, in the order of their registration.
        var all: [UntypedCache] = []
        /// The same by their place in the store: looked up, never iterated.
        var byIndex: [CacheIndex: UntypedCache] = [:]
        /// Also those that could not be made.
        var byName: [String: UntypedCache] = [:]
        /// By the public hash of the name, for requests that bring the name as bytes.
        var byHash: [UInt64: UntypedCache] = [:]
        /// What was wrong with the first one that could not be made.
        var problem: PeerCacheError?
        /// Those that may still be used: of a `CachePeer` that is gone, or registered anew since.
        var released: [ReleasedCache] = []

        mutating func release(_ caches: [UntypedCache]) {
            released.removeAll { $0.cache == nil }
            released += caches.map { ReleasedCache(cache: $0) }
        }
    }
    struct ReleasedCache {
        weak var cache: UntypedCache?
    }
    let registered = Lock(Caches())
    let everywhere = Lock(EverywhereValues())
    /// For requests that run no loader.
    let requestPatience: Patience

    init(
        configuration: CachePeerConfiguration, validated: ValidatedConfiguration, me: PeerID, clock: ClusterClock
    ) throws(PeerCacheError) {
        self.configuration = configuration
        self.clock = clock
        requestPatience = Patience(configuration.requestTimeout)
        do { store = try ByteStore(limit: validated.storeBytes, policy: configuration.eviction.kind, shards: nil) } catch {
            throw PeerCacheError(.invalidConfiguration, "memory: \(error)", underlying: error)
        }
        journal = WriteJournal(bytesMax: configuration.memory.bytes / 64)
        pendingRemovals = PendingRemovals(bytesMax: configuration.memory.bytes / 16, counters)
        valueBytesMax = validated.valueBytesMax
        loaders = TaskOwner(countMax: configuration.limits.loadsMax)
        batches = TaskOwner(countMax: configuration.limits.loadsMax)
        tier = if let tier = configuration.tier, configuration.role == .peer { try Tier(tier, configuration) } else { nil }
        regions = configuration.role == .peer && !configuration.otherRegions.isEmpty ? Regions(configuration) : nil
        life = PeerLife(changes: changes, patience: configuration.requestTimeout, logger: configuration.logger)
        directory = ConnectionDirectory(changes: changes)
        hashKey = validated.hashKey
        table = RoutingTable(Routing(placement: .empty, me: me, view: nil), changes: changes)
        near = NearStore(limits: .init(entriesMax: max(16, validated.nearBytes / 128), costMax: validated.nearBytes))
        coherence = NearCoherence(
            near: near, directory: directory, table: table, clock: clock, counters: counters, bytesMax: validated.sharerBytes)
        replicator = Replicator(me: me, configuration: validated.replica)
        voters = VoterDriver(me: me, configuration: validated.voters)
        // The failure detector suspects a member for at least this long before it declares the member dead.
        let suspicion = validated.transport.gossip.period * validated.transport.gossip.suspicionFactor
        lease = LeaseKeeper(
            me: me, duration: suspicion, writeDuration: validated.transport.gossip.rejectionSpan,
            isolationTimeout: configuration.isolationTimeout)
        metrics = PeerMetrics(configuration)
        logger = configuration.logger
    }

    /// This peer's id: another one after it met a process that had it before.
    var me: PeerID { table.routing.me }

    var isObserver: Bool { configuration.role == .observer }

    // MARK: Others

    /// Opens the caches when other peers have been found and placed, or looked for; those of an observer while it knows a peer that holds slots.
    /// Until cancelled.
    func followSearch(_ transport: PeerTransport) async {
        guard isObserver else {
            let isFound = await changes.wait {
                !transport.isSearching && transport.view?.digest == table.routing.view?.digest
            }
            if isFound { lease.update(self) { $0.join(now: $1) } }
            return life.found(isFound)
        }
        while !Task.isCancelled {
            if await changes.wait(for: { !table.routing.placement.isEmpty }) { life.found(true) }
            if await changes.wait(for: { table.routing.placement.isEmpty }) { life.found(false) }
        }
    }

    /// An observer has connections to few peers until it calls others.
    func reach(_ peer: PeerID) async { await reach([peer]) }

    func reach(_ peers: [PeerID]) async {
        let missing = peers.filter { !isConnected(to: $0) }
        for peer in missing { life.transport?.connect(to: peer) }
        for peer in missing { await waitForPath(to: peer, orChangeOf: table.routing.digest, within: .milliseconds(500)) }
    }

    /// Asks a peer for its member list.
    func synchronize(with peer: PeerID) { life.transport?.synchronize(with: peer) }
}
