// The public API of PeerCache. An application creates one `CachePeer` per process, runs it as a service, and asks it for typed `Cache` and
// `Everywhere` handles. This module validates the configuration, encodes keys and values, and connects the engine in `PeerCacheEngine` to
// strict caches, the tier, regions, metrics and the admin port. It also provides `ByteCache`, the untyped API behind the adapters.

package import PeerCacheEngine
public import ServiceLifecycle
internal import PeerCacheQuorum
internal import PeerCacheRegions
internal import PeerCacheTier

/// This process's member of the cluster. It creates cache handles, stores a share of every cache, and serves requests from other peers.
///
/// Most programs get their peer from a ``CacheProcess``, which also runs it. If you create one yourself, add it to a `ServiceGroup` before
/// the servers that use its caches. Alternatively, call ``start(onFailure:)``, and ``stop()`` at shutdown. A process can run several peers.
public final class CachePeer: Service, Sendable {
    let configuration: CachePeerConfiguration
    let hashKey: HashKey
    package let engine: Engine
    let voters: VoterDriver
    /// `tier` and `regions` are nil if they are not configured or if this peer is an observer.
    let tier: Tier?
    let regions: Regions?
    let everywhereValues: EverywhereValues
    let eventBroadcast = EventBroadcast()
    /// Keeps a standalone test peer running until the application has released both the peer and its ``Everywhere`` handles.
    let usage = UsageToken()
    let metrics: PeerMetrics
    package var cluster: Cluster { engine.cluster }
    /// The transport and signals that belong to the peer's current ID. They are replaced whenever the peer takes a new ID.
    let identity: Lock<Identity>
    /// Held while the application registers a cache.
    let registration = Lock(())
    /// The key type of each cache that the application has registered, by the cache's name.
    package let keyTypes = Lock<[String: any CacheKey.Type]>([:])
    let releaseWatch: ReleaseWatch
    /// Each refused name is logged only once, because an application may register it for every request.
    let refusalLog = LogThrottle<String>()
    /// A property that a codec loses is likewise logged once for each name.
    let lostPropertyLog = LogThrottle<String>()
    let refusedLoads = Lock(RefusedLoads())
    let lostValuesLog = LogThrottle<String>(interval: .seconds(60))
    let makePeerID: @Sendable () -> PeerID

    /// The state that is recreated when the peer takes a new ID. Each stream buffers one element, so repeated signals are coalesced.
    struct Identity: Sendable {
        let transport: PeerTransport
        /// Signals that other peers had declared this peer dead, and that this peer has since announced that it is alive.
        let refutations: AsyncStream<Void>
        /// Signals that another process uses this peer's ID.
        let duplicates: AsyncStream<Void>
    }

    /// Validates the configuration and creates a peer. No sockets are opened until the peer runs.
    /// - Throws: `.invalidConfiguration`, with a message that names the property, its value and the allowed values.
    public convenience init(configuration: CachePeerConfiguration) throws {
        try self.init(configuration: configuration, me: .random())
    }

    init(
        configuration: CachePeerConfiguration,
        me: PeerID,
        clock: ClusterClock = ClusterClock(),
        makePeerID: @escaping @Sendable () -> PeerID = { .random() }
    ) throws {
        let validated = try configuration.validated(me: me)
        self.configuration = configuration
        hashKey = validated.hashKey
        self.makePeerID = makePeerID
        let store: ByteStore
        do {
            store = try ByteStore(limit: validated.storeBytes, policy: configuration.eviction.kind, shards: nil)
        } catch {
            throw PeerCacheError(.invalidConfiguration, SettingProblem(property: "memory", text: ": \(error)"), underlying: error)
        }
        let cluster = Cluster(
            name: configuration.cluster,
            me: me,
            isObserver: configuration.role == .observer,
            requestTimeout: configuration.requestTimeout,
            valueBytesMax: validated.valueBytesMax,
            valueLimitDescription: configuration.describeValueLimit(validated.valueBytesMax),
            clock: clock,
            logger: configuration.logger
        )
        let engine = Engine(
            cluster: cluster,
            store: store,
            memoryBytes: configuration.memory.bytes,
            loadsMax: configuration.limits.loadsMax,
            resumeDelay: TimeSpan(configuration.resumeDelay),
            replica: validated.replica,
            gossip: validated.transport.gossip
        )
        self.engine = engine

        let caches = engine.caches
        let callers = engine.callers
        let outboxBytes = configuration.memoryBudget.outboxBytes
        voters = VoterDriver(cluster: cluster, caches: caches, replicator: engine.replicator, configuration: validated.voters) {
            [weak updater = engine.updater] in updater?.cachesChanged(isStrict: true)
        }
        let tierSettings = cluster.isObserver ? nil : configuration.tier
        tier = try tierSettings.map { settings in
            Tier(
                try settings.makeStore(configuration),
                keepFor: settings.keepFor,
                timeout: settings.timeout,
                isDurable: settings.isDurable,
                outboxBytes: outboxBytes,
                cluster: cluster,
                caches: caches,
                replicator: engine.replicator
            )
        }
        let links = configuration.otherRegions.sorted { $0.key < $1.key }.map { name, discovery in
            RegionLink(name, cluster: cluster, caches: caches, outboxBytes: outboxBytes) {
                try CachePeer(configuration: configuration.observer(of: name, discovery))
            }
        }
        let replicatesToRegions = !cluster.isObserver && !links.isEmpty
        regions = replicatesToRegions ? Regions(links, cluster: cluster, caches: caches) : nil
        everywhereValues = EverywhereValues(callers: callers)
        releaseWatch = ReleaseWatch(engine)
        metrics = PeerMetrics(configuration, cluster: cluster, hotKeys: engine.hotKeys)

        identity = Lock(Self.identity(validated.transport, cluster, engine.makeRequestHandler(), eventBroadcast))

        addPlugins()
        metrics.reporter?.createHandlers(statistics)
    }

    /// Connects the features outside the engine to its requests and events.
    private func addPlugins() {
        let caches = engine.caches
        let callers = engine.callers
        let store = engine.store
        let hosting = CacheHosting(
            caches: caches,
            links: engine.links,
            dependencies: engine.dependencies,
            releaseWatch: releaseWatch,
            isObserver: cluster.isObserver,
            storeBytes: store.memory.limit
        ) { [weak self] name, options, types in
            self?.register(name, options: options, types: types, loader: nil)
        }
        let carrier = CacheCarrier(cluster: cluster, caches: caches) { [weak self] local, support in
            self?.makeCarriedCache(beside: local, support: support)
        }
        let retirement = CacheRetirement(engine) { [weak self] forget in
            self?.registration.withLock { _ in forget() }
        }
        let plugins: [(any Plugin)?] = [
            hosting,
            retirement,
            releaseWatch,
            carrier,
            voters,
            VoterServer(voters: voters, callers: callers, hashKey: hashKey),
            LockServer(callers: callers),
            tier,
            regions,
            RegionServer(cluster: cluster, caches: caches, callers: callers, store: store, coherence: engine.coherence, regions: regions),
            everywhereValues,
            StatusServer(callers: callers) { [weak self] in self?.statusJSON },
        ]
        plugins.forEach(engine.plugins.add)
    }

    static func identity(
        _ configuration: TransportConfiguration,
        _ cluster: Cluster,
        _ handler: any MessageHandler,
        _ broadcast: EventBroadcast
    ) -> Identity {
        let (refutations, refutationSignal) = AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))
        let (duplicates, duplicateSignal) = AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))
        let transport = PeerTransport(
            configuration,
            clock: cluster.clock,
            directory: cluster.directory,
            process: cluster.health.process,
            requestHandler: handler,
            onEvent: { event, view in
                switch event {
                case .returned:
                    cluster.health.recordReturn()
                case .selfRefuted:
                    cluster.health.recordReturn()
                    refutationSignal.yield()
                case .duplicateIdentity:
                    duplicateSignal.yield()
                default:
                    break
                }
                MembershipLog.write(event, view: view, clock: cluster.clock, to: cluster.logger)
                guard let event = PeerEvent(event) else { return }
                broadcast.send(event) {
                    let members = view()?.members ?? []
                    return members.filter(\.status.isPresent).map { PeerEvent.Member($0.record) }
                }
            }
        )
        return Identity(transport: transport, refutations: refutations, duplicates: duplicates)
    }

    deinit {
        engine.caches.close()
    }

    /// This peer's ID, as 32 hexadecimal digits. It changes at every start and after ``PeerEvent/duplicateIdentity(old:new:)``.
    public var id: String { cluster.me.description }

    /// The address that other peers connect to, as `host:port`. It is nil until the peer is listening, and always nil for an observer. If
    /// `bind.port` is 0, the port changes when the peer takes a new ID.
    public var address: String? { transport.view.flatMap { $0.member(cluster.me)?.record.address.description } }

    var transport: PeerTransport { identity.withLock { $0.transport } }
}

extension PeerID {
    static func random() -> PeerID {
        PeerID(high: PeerRandom.number(in: 1...UInt64.max), low: PeerRandom.number())
    }
}
