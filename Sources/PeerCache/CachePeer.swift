package import PeerCacheEngine
public import NIOCore
public import ServiceLifecycle
internal import PeerCacheQuorum
internal import PeerCacheRegions
internal import PeerCacheTier

/// One peer of the cluster: this process's part of every cache.
///
/// Give it to a `ServiceGroup`, before the servers that use its caches, or call ``run()`` in a task of your own, and ``stop()`` at the
/// end. Several peers can live in one process.
public final class CachePeer: Service, Sendable {
    let configuration: CachePeerConfiguration
    let hashKey: HashKey
    let engine: Engine
    let voters: VoterDriver
    /// Nil if there is no tier, or if this peer is an observer. The same holds for the regions.
    let tier: Tier?
    let regions: Regions?
    let everywhereValues: EverywhereValues
    let broadcast = EventBroadcast()
    /// Shared with the ``Everywhere`` handles, so that a peer without a network can tell whether the application still uses it.
    let usage = UsageToken()
    let metrics: PeerMetrics
    package var cluster: Cluster { engine.cluster }
    /// Another one when the peer takes a new id.
    let identity: Lock<Identity>
    /// The number of refused loads that has been logged for each cache, and when that was last done.
    let refusedLoads = Lock<(counts: [UInt64], warnedAt: Int64?)>(([], nil))
    /// Draws a new id.
    let draw: @Sendable () -> PeerID

    /// What belongs to one id of the peer. The streams keep one element: what happens twice before it has been handled is handled once.
    struct Identity: Sendable {
        let transport: PeerTransport
        /// Others had declared this peer dead, and it has refuted that.
        let returns: AsyncStream<Void>
        /// Another process has this peer's id.
        let duplicates: AsyncStream<Void>
    }

    /// Checks the configuration; opens nothing.
    /// - Throws: `.invalidConfiguration`, with the property, its value and what to write instead.
    public convenience init(configuration: CachePeerConfiguration) throws { try self.init(configuration: configuration, me: .random()) }

    init(
        configuration: CachePeerConfiguration, me: PeerID, clock: ClusterClock = ClusterClock(),
        draw: @escaping @Sendable () -> PeerID = { .random() }
    ) throws {
        let validated = try configuration.validated(me: me)
        (self.configuration, hashKey, self.draw) = (configuration, validated.hashKey, draw)
        let store: ByteStore
        do { store = try ByteStore(limit: validated.storeBytes, policy: configuration.eviction.kind, shards: nil) } catch {
            throw PeerCacheError(.invalidConfiguration, "memory: \(error)", underlying: error)
        }
        let cluster = Cluster(
            name: configuration.cluster, me: me, isObserver: configuration.role == .observer, requestTimeout: configuration.requestTimeout,
            valueBytesMax: validated.valueBytesMax, valueLimit: configuration.describeValueLimit(validated.valueBytesMax), clock: clock,
            logger: configuration.logger)
        let engine = Engine(
            cluster: cluster, store: store, memoryBytes: configuration.memory.bytes, loadsMax: configuration.limits.loadsMax,
            isolationTimeout: configuration.isolationTimeout, replica: validated.replica, gossip: validated.transport.gossip)
        self.engine = engine

        let caches = engine.caches, callers = engine.callers, outboxBytes = max(1 << 20, min(configuration.memory.bytes / 16, 16 << 20))
        voters = VoterDriver(cluster: cluster, caches: caches, replicator: engine.replicator, configuration: validated.voters) {
            [weak updater = engine.updater] in updater?.cachesChanged(isStrict: true)
        }
        tier = try (cluster.isObserver ? nil : configuration.tier).map {
            Tier(
                try $0.makeStore(configuration), keepFor: $0.keepFor, timeout: $0.timeout, outboxBytes: outboxBytes, cluster: cluster,
                caches: caches,
                replicator: engine.replicator)
        }
        let links = configuration.otherRegions.sorted { $0.key < $1.key }.map { name, discovery in
            RegionLink(name, cluster: cluster, caches: caches, outboxBytes: outboxBytes) {
                try CachePeer(configuration: configuration.observer(of: name, discovery))
            }
        }
        regions = cluster.isObserver || links.isEmpty ? nil : Regions(links, cluster: cluster)
        everywhereValues = EverywhereValues(callers: callers)
        metrics = PeerMetrics(configuration, cluster: cluster, hotKeys: engine.hotKeys)

        identity = Lock(Self.identity(validated.transport, cluster, engine.makeRequestHandler(), broadcast))

        let hosting = CacheHosting(caches: caches, links: engine.links) { [weak self] name, options, types in
            cluster.isObserver ? nil : self?.register(name, options: options, types: types, loader: nil)
        }
        let plugins: [(any Plugin)?] = [
            hosting, voters, VoterServer(voters: voters, callers: callers, hashKey: hashKey), LockServer(callers: callers), tier, regions,
            RegionServer(cluster: cluster, caches: caches, callers: callers, store: store, coherence: engine.coherence, regions: regions),
            everywhereValues, StatusServer(callers: callers) { [weak self] in self?.statusJSON },
        ]
        plugins.forEach(engine.plugins.add)
        metrics.reporter?.announce(figures)
    }

    static func identity(
        _ configuration: TransportConfiguration, _ cluster: Cluster, _ handler: any PeerRequestHandler, _ broadcast: EventBroadcast
    ) -> Identity {
        let (returns, hasReturned) = AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))
        let (duplicates, isDuplicate) = AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))
        let transport = PeerTransport(
            configuration, clock: cluster.clock, directory: cluster.directory, requestHandler: handler,
            onEvent: { event, view in
                switch event {
                case .selfRefuted: hasReturned.yield()
                case .duplicateIdentity: isDuplicate.yield()
                default: break
                }
                MembershipLog.write(event, view, cluster.clock, to: cluster.logger)
                guard let event = PeerEvent(event) else { return }
                broadcast.send(event) {
                    (view()?.members ?? []).filter(\.status.isPresent).map { PeerEvent.Member($0.record) }
                }
            })
        return Identity(transport: transport, returns: returns, duplicates: duplicates)
    }

    deinit { engine.caches.close() }

    /// This peer's id: 32 hexadecimal digits, new at every start; another one after ``PeerEvent/duplicateIdentity(old:new:)``.
    public var id: String { cluster.me.description }

    /// The address that other peers dial, as `host:port`; nil until the peer listens, and always nil for an observer. If `bind.port` is 0,
    /// the port changes when the peer draws a new id.
    public var address: String? { transport.view.flatMap { $0.member(cluster.me)?.record.address.description } }

    var transport: PeerTransport { identity.withLock { $0.transport } }

    /// A cache by its name: a typed handle, the same one for the same name and types. The loader runs on the peer that owns the key; nil from
    /// it means that the key does not exist. Without a loader a miss is nil.
    ///
    /// Register strict caches on all peers. If a peer has not registered a fast cache, it keeps its share of the values all the same, and
    /// the peer that asks for a missing value loads it. If the options are invalid, ``run()`` and the cache's throwing operations throw
    /// `.invalidConfiguration`. If the name is registered with other types, these operations throw `.incompatibleCache`. The first
    /// registration's options and loader stay.
    ///
    /// - Parameters:
    ///   - name: 1...128 bytes of UTF-8.
    ///   - key: the type of the keys.
    ///   - value: the type of the values.
    ///   - codec: how values travel and are stored.
    ///   - options: how the cache behaves.
    ///   - loader: finds the value of a key.
    public func cache<Key: CacheKey, Value: Sendable>(
        _ name: String, key: Key.Type, value: Value.Type, codec: ValueCodec<Value>, options: CacheOptions = .init(),
        loader: (@Sendable (Key) async throws -> Value?)? = nil
    ) -> Cache<Key, Value> {
        register(
            name, codec, options,
            loader.map { loader in
                ErasedLoader(tagNames(name), codec, comparesOld: false, decides: false) { key, _ in Loaded(try await loader(key)) }
            })
    }

    /// A cache whose loader returns a ``Loaded``, which also says how long and whether to store the value. The loader gets the old value,
    /// or nil if there is none; if the data source says "not modified", return the old value. The other parameters are those of a cache
    /// with a plain loader.
    public func cache<Key: CacheKey, Value: Sendable>(
        _ name: String, key: Key.Type, value: Value.Type, codec: ValueCodec<Value>, options: CacheOptions = .init(),
        loader: @escaping @Sendable (Key, Value?) async throws -> Loaded<Value>
    ) -> Cache<Key, Value> {
        register(name, codec, options, ErasedLoader(tagNames(name), codec, comparesOld: true, decides: true, loader))
    }

    /// A cache whose loader takes many keys at once, for a query like `WHERE id IN (…)`. Otherwise as the cache of a loader for one key.
    ///
    /// Keys that are wanted within about a millisecond share one call. An error counts for all of its keys.
    /// - Parameters:
    ///   - name: 1...128 bytes of UTF-8.
    ///   - key: the type of the keys.
    ///   - value: the type of the values.
    ///   - codec: how values travel and are stored.
    ///   - options: how the cache behaves.
    ///   - batch: the most keys in one call; clamped to 1...10,000. A `getMany` sends up to 1,024 keys at a time to each owner.
    ///   - loader: finds the values of the keys. If a key is not in its result, that key has no value.
    public func cache<Key: CacheKey, Value: Sendable>(
        _ name: String, key: Key.Type, value: Value.Type, codec: ValueCodec<Value>, options: CacheOptions = .init(), batch: Int,
        loader: @escaping @Sendable ([Key]) async throws -> [Key: Loaded<Value>]
    ) -> Cache<Key, Value> {
        let countMax = max(1, min(batch, 10_000)), batcher = LoadBatcher(countMax: countMax, engine.batches, loader)
        var erased = ErasedLoader(tagNames(name), codec, comparesOld: false, decides: true) { key, _ in try await batcher.load(key) }
        (erased.batch, erased.batcher) = (countMax, batcher)
        return register(name, codec, options, erased)
    }

    private func tagNames(_ cache: String) -> TagNames { TagNames(cache: cache, secret: hashKey.hashSecret(cache: cache)) }

    private func register<Key: CacheKey, Value: Sendable>(
        _ name: String, _ codec: ValueCodec<Value>, _ options: CacheOptions, _ loader: ErasedLoader?
    ) -> Cache<Key, Value> {
        var types = CacheTypes(
            key: String(reflecting: Key.self), value: String(reflecting: Value.self), codec: codec.name,
            isVersioned: codec.isVersioned, local: [ObjectIdentifier(Key.self), ObjectIdentifier(Value.self)])
        types.hasObjects = ValueType.hasObjects(Value.self)
        return Cache(core: register(name, options: options, types: types, loader: loader), codec: codec)
    }
}

extension CachePeer {
    /// A cache of any `Codable` value, as JSON. Raw bytes, strings and buffers have overloads of their own, without a codec.
    public func cache<Key: CacheKey, Value: Codable & Sendable>(
        _ name: String, key: Key.Type, value: Value.Type, options: CacheOptions = .init(),
        loader: (@Sendable (Key) async throws -> Value?)? = nil
    ) -> Cache<Key, Value> {
        cache(name, key: key, value: value, codec: .json, options: options, loader: loader)
    }

    /// A cache of raw bytes.
    public func cache<Key: CacheKey>(
        _ name: String, key: Key.Type, value: [UInt8].Type, options: CacheOptions = .init(),
        loader: (@Sendable (Key) async throws -> [UInt8]?)? = nil
    ) -> Cache<Key, [UInt8]> {
        cache(name, key: key, value: value, codec: .bytes, options: options, loader: loader)
    }

    /// A cache of text, kept as UTF-8.
    public func cache<Key: CacheKey>(
        _ name: String, key: Key.Type, value: String.Type, options: CacheOptions = .init(),
        loader: (@Sendable (Key) async throws -> String?)? = nil
    ) -> Cache<Key, String> {
        cache(name, key: key, value: value, codec: .utf8, options: options, loader: loader)
    }

    /// A cache of buffers.
    public func cache<Key: CacheKey>(
        _ name: String, key: Key.Type, value: ByteBuffer.Type, options: CacheOptions = .init(),
        loader: (@Sendable (Key) async throws -> ByteBuffer?)? = nil
    ) -> Cache<Key, ByteBuffer> {
        cache(name, key: key, value: value, codec: .buffer, options: options, loader: loader)
    }
}

extension PeerID {
    /// 128 random bits.
    static func random() -> PeerID {
        PeerID(high: .random(in: 1 ... .max), low: .random(in: .min ... .max))
    }
}
