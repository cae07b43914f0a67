internal import PeerCacheEngine

/// Hosts the primary-backup caches that are registered only on other peers. To host a cache means to store and serve a share of its keys,
/// without a loader. This peer learns about such caches from announcements. Every peer announces its caches on each new connection. It also
/// announces a newly registered cache before using it.
struct CacheHosting: Plugin {
    let caches: CacheRegistry
    let links: CacheLinks
    let dependencies: DependencyGraph
    let isObserver: Bool
    /// The configured size of this peer's store.
    let storeBytes: Int
    /// Registers a cache without a loader. Returns nil if the peer is gone.
    let register: @Sendable (String, CacheOptions, CacheTypes) -> UntypedCache?

    /// Announces caches on a connection.
    private static func announce(_ known: [WireCache], to connection: PeerConnection) {
        // Observers store no values, but their writes must remove derived values. The names of the inputs need smaller batches.
        let independent = known.filter { $0.inputs.isEmpty && connection.role == .peer }
        let dependent = known.filter { !$0.inputs.isEmpty }
        let independentBatches = independent.slices(of: WireCaches.countMax)
        let dependentBatches = dependent.slices(of: WireCaches.countMax / WireCache.inputsMax)
        for batch in independentBatches + dependentBatches {
            connection.post(Message(.announceCaches, body: WireCaches.bytes(batch)))
        }
    }

    static func announce(_ cache: UntypedCache) {
        if cache.descriptor.isAnnounced {
            broadcast(WireCache(cache), in: cache.cluster)
        }
    }

    private static func broadcast(_ cache: WireCache, in cluster: Cluster) {
        for connection in cluster.directory.all() + cluster.directory.observers() {
            announce([cache], to: connection)
        }
    }

    /// Registers a cache that another peer has announced, and returns it if it or its options are new to this peer.
    func host(_ cache: WireCache) -> UntypedCache? {
        let types = CacheTypes.hosted(fingerprint: cache.type, isVersioned: cache.isVersioned, options: cache.hostOptions)
        guard let name = String(validating: cache.name, as: UTF8.self), !isObserver || !cache.inputs.isEmpty else { return nil }
        var options = CacheOptions(
            copies: cache.copies,
            ackedBy: cache.ackedBy,
            nearFor: cache.nearFor.duration,
            staleFor: cache.staleFor.duration
        )
        if let announced = cache.hostOptions {
            options.adopt(announced, storeBytes: storeBytes)
        }
        guard (try? options.validate(cache: name)) != nil, options.quorumSizes == nil else { return nil }
        if let known = caches[name]?.descriptor.types {
            // If this peer only hosts the cache and the announced types or options are different, assume that a deploy is changing them,
            // and register the cache again. A relayed announcement may be outdated, so it can only supply options that are still unknown.
            let suppliesOptions = known.hostOptions == nil && types.hasSameEncoding(as: known)
            guard types.replaces(known), !cache.isRelayed || suppliesOptions else { return nil }
        }
        let hosted = register(name, options, types)
        return hosted?.descriptor.failure == nil ? hosted : nil
    }

    func handle(_ event: PluginEvent) {
        guard case .connectionOpened(let connection) = event else { return }
        // Observers do not pass on what they were told, because a dependency that the application has removed would never be forgotten.
        let announced = caches.all.filter { cache in
            let wouldRelayAsObserver = isObserver && cache.descriptor.types.isHosted
            return cache.descriptor.isAnnounced && !wouldRelayAsObserver
        }
        Self.announce(announced.flatMap { announcements(of: $0, for: connection) }, to: connection)
    }

    private func announcements(of cache: UntypedCache, for connection: PeerConnection) -> [WireCache] {
        guard connection.role == .observer else {
            return [WireCache(cache)]
        }
        // An observer may never connect to the peer that has declared a dependency, so it is told all known inputs.
        let inputs = dependencies.allInputs(of: cache.name)
        return inputs.slices(of: WireCache.inputsMax).map { WireCache(cache, inputs: Array($0)) }
    }

    func handleRequest(_ message: IncomingMessage) -> Bool {
        guard case .announceCaches = message.request else { return false }
        guard let announced = try? WireCaches.read(message.body) else {
            message.reply.send(.rejected(.malformed))
            return true
        }
        for cache in announced {
            handleAnnouncement(of: cache, from: message.reply.connection)
        }
        message.reply.send(.ok)
        return true
    }

    private func handleAnnouncement(of cache: WireCache, from connection: PeerConnection) {
        let isNewlyHosted = host(cache) != nil
        linkToReplacedCache(cache)
        guard let known = registeredCache(for: cache) else { return }

        caches.recordAnnouncement(of: known, ackedBy: cache.ackedBy)
        let inputs = cache.inputs.compactMap { String(validating: $0, as: UTF8.self) }
        let hasNewInputs = dependencies.add(known.name, dependsOn: inputs, isRelayed: cache.isRelayed)

        // Observers connect to only a few members, so members relay an observer's new caches, and all new dependencies.
        let isNewFromObserver = isNewlyHosted && connection.role == .observer
        guard !isObserver, hasNewInputs || isNewFromObserver else { return }
        var relayed = cache
        relayed.isRelayed = true
        Self.broadcast(relayed, in: known.cluster)
    }

    /// Adopts the announced `replaces` option, but only for a hosted cache. A cache that this process registered must keep its own options.
    /// Otherwise a deploy that removes `replaces` would never unlink the two caches.
    private func linkToReplacedCache(_ cache: WireCache) {
        guard let replaced = String(validating: cache.replaces, as: UTF8.self), !replaced.isEmpty else { return }
        guard let known = registeredCache(for: cache), known.descriptor.types.isHosted, known.name != replaced else { return }
        links.add(known.name, replaces: replaced)
    }

    private func registeredCache(for cache: WireCache) -> UntypedCache? {
        cache.name.withUnsafeBytes { caches[$0] }
    }
}

extension CacheDescriptor {
    fileprivate var isAnnounced: Bool { quorumSizes == nil && failure == nil }
}

extension WireCache {
    fileprivate init(_ cache: UntypedCache, inputs: [String]? = nil) {
        let options = cache.descriptor.options
        let types = cache.descriptor.types
        let replaces = types.isHosted ? cache.invalidator.links.nameReplaced(by: cache.name) : options.replaces
        self.init(
            name: cache.descriptor.nameBytes,
            type: cache.descriptor.typeFingerprint,
            copies: options.copies,
            ackedBy: options.ackedBy,
            nearFor: TimeToLive(roundingUp: TimeSpan(options.effectiveNearFor)),
            staleFor: TimeToLive(roundingUp: TimeSpan(options.staleFor)),
            isVersioned: types.isVersioned,
            isRelayed: types.isHosted,
            replaces: Array((replaces ?? "").utf8)
        )

        let inputNames: [String]
        if types.isHosted {
            inputNames = inputs ?? cache.derivedValues.dependencies.announcedInputs(of: cache.name)
            hostOptions = types.hostOptions
        } else {
            inputNames = inputs ?? options.inputNames
            hostOptions = (options as? CacheOptions)?.hostOptions(in: cache.entries.store)
            hostOptions?.requiresTier = cache.descriptor.throwsIfUnreachable && !cache.descriptor.hasLoader
        }
        self.inputs = inputNames.map { Array($0.utf8) }
    }
}
