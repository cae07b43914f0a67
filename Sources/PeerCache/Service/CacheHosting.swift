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
        for batch in independent.slices(of: WireCaches.countMax) + dependent.slices(of: WireCaches.countMax / WireCache.inputsMax) {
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
            nearFor: Duration(milliseconds: cache.nearMilliseconds),
            staleFor: Duration(milliseconds: cache.staleMilliseconds)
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
        // An observer may never connect to the peer that has declared a dependency, so it is told all known inputs. Observers do not pass
        // them on, because a dependency that the application has removed would then never be forgotten.
        let known = caches.all.filter { $0.descriptor.isAnnounced && !(isObserver && $0.descriptor.types.isHosted) }.flatMap {
            cache -> [WireCache] in
            guard connection.role == .observer else {
                return [WireCache(cache)]
            }
            return dependencies.allInputs(of: cache.name).slices(of: WireCache.inputsMax).map { WireCache(cache, inputs: Array($0)) }
        }
        Self.announce(known, to: connection)
    }

    func handleRequest(_ message: IncomingMessage) -> Bool {
        guard case .announceCaches = message.request else { return false }
        let announced = try? WireCaches.read(message.body)
        for var cache in announced ?? [] {
            let hosted = host(cache)
            // Adopt the announced `replaces` option only for a hosted cache. A cache that this process registered must keep its own
            // options. Otherwise a deploy that removes `replaces` would never unlink the two caches.
            if let replaced = String(validating: cache.replaces, as: UTF8.self), !replaced.isEmpty,
                let known = cache.name.withUnsafeBytes({ caches[$0] }), known.descriptor.types.isHosted, known.name != replaced
            {
                links.add(known.name, replaces: replaced)
            }
            guard let known = cache.name.withUnsafeBytes({ caches[$0] }) else { continue }
            caches.recordAnnouncement(of: known, ackedBy: cache.ackedBy)
            let inputs = cache.inputs.compactMap { String(validating: $0, as: UTF8.self) }
            let hasNewInputs = dependencies.add(known.name, dependsOn: inputs, isRelayed: cache.isRelayed)
            // Observers connect to only a few members, so members relay an observer's new caches, and all new dependencies.
            guard !isObserver, hasNewInputs || hosted != nil && message.reply.connection.role == .observer else { continue }
            cache.isRelayed = true
            Self.broadcast(cache, in: known.cluster)
        }
        message.reply.send(announced == nil ? .rejected(.malformed) : .ok)
        return true
    }
}

extension CacheDescriptor {
    fileprivate var isAnnounced: Bool { quorumSizes == nil && failure == nil }
}

extension WireCache {
    fileprivate init(_ cache: UntypedCache, inputs: [String]? = nil) {
        let options = cache.descriptor.options
        let replaces = cache.descriptor.types.isHosted ? cache.invalidator.links.nameReplaced(by: cache.name) : options.replaces
        self.init(
            name: cache.descriptor.nameBytes,
            type: cache.descriptor.typeFingerprint,
            copies: options.copies,
            ackedBy: options.ackedBy,
            nearMilliseconds: UInt64(options.effectiveNearFor.millisecondsRoundedUp),
            staleMilliseconds: UInt64(options.staleFor.millisecondsRoundedUp),
            isVersioned: cache.descriptor.types.isVersioned,
            isRelayed: cache.descriptor.types.isHosted,
            replaces: Array((replaces ?? "").utf8)
        )
        let inputs =
            inputs
            ?? (cache.descriptor.types.isHosted ? cache.derivedValues.dependencies.announcedInputs(of: cache.name) : options.inputNames)
        self.inputs = inputs.map { Array($0.utf8) }
        hostOptions =
            cache.descriptor.types.isHosted
            ? cache.descriptor.types.hostOptions : (options as? CacheOptions)?.hostOptions(in: cache.entries.store)
    }
}
