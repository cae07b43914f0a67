internal import PeerCacheEngine

/// Hosts the caches that are registered only on other peers. To host a cache means to store and serve a share of its keys, without a
/// loader. This peer learns about such caches from announcements. Every peer announces its caches on each new connection. It also
/// announces a newly registered cache before using it. A strict cache is hosted only if it is linked to another.
struct CacheHosting: Plugin {
    let caches: CacheRegistry
    let links: CacheLinks
    let dependencies: DependencyGraph
    let releaseWatch: ReleaseWatch
    let isObserver: Bool
    /// The configured size of this peer's store.
    let storeBytes: Int
    /// Registers a cache without a loader. Returns nil if the peer is gone.
    let register: @Sendable (String, CacheOptions, CacheTypes) -> UntypedCache?

    /// Announces caches on a connection.
    private static func announce(_ known: [WireCache], to connection: PeerConnection) {
        // The names of inputs and the hashes of fields need smaller batches.
        let small = known.filter { $0.inputs.isEmpty && $0.fields.isEmpty }
        let large = known.filter { !$0.inputs.isEmpty || !$0.fields.isEmpty }
        let smallBatches = small.slices(of: WireCaches.countMax)
        let largeBatches = large.slices(of: WireCaches.countMax / WireCache.inputsMax)
        for batch in smallBatches + largeBatches {
            connection.post(Message(.announceCaches, body: WireCaches.bytes(batch)))
        }
    }

    static func announce(_ cache: UntypedCache) {
        if cache.descriptor.isAnnounced {
            broadcast(WireCache(cache), in: cache.cluster)
        }
    }

    /// Tells the observers about a cache and those that are linked to it. They may not have needed to know any of them so far.
    static func announceLinkedCaches(of cache: UntypedCache) {
        let linked = cache.invalidator.links.caches(linkedTo: cache.descriptor)
        guard !linked.isEmpty else { return }
        let announced = ([cache] + linked).filter(\.descriptor.isAnnounced).map { WireCache($0) }
        for connection in cache.cluster.directory.observers() {
            announce(announced, to: connection)
        }
    }

    /// Tells all peers about the strict ones among a cache and its linked caches before this peer votes on them, so that a writer hears of
    /// every version from the voters of its own write (`protocol.md, "Versions"`).
    private func announceStrictCaches(around cache: UntypedCache) {
        for linked in [cache] + links.caches(linkedTo: cache.descriptor) where linked.descriptor.isStrict && isAnnouncedHere(linked) {
            Self.announce(linked)
        }
    }

    /// Observers do not pass on what they were told, because a dependency that the application has removed would never be forgotten.
    private func isAnnouncedHere(_ cache: UntypedCache) -> Bool {
        let wouldRelayAsObserver = isObserver && cache.descriptor.types.isHosted
        return cache.descriptor.isAnnounced && !wouldRelayAsObserver
    }

    private static func broadcast(_ cache: WireCache, in cluster: Cluster) {
        let observers = cache.concernsObservers ? cluster.directory.observers() : []
        for connection in cluster.directory.all() + observers {
            announce([cache], to: connection)
        }
    }

    /// Registers a cache that another peer has announced, and returns it if it or its options are new to this peer.
    func host(_ cache: WireCache) -> UntypedCache? {
        guard let name = String(validating: cache.name, as: UTF8.self) else { return nil }
        var hostOptions = cache.hostOptions
        // A command that only invalidates may have any `ttl`. Adopting it would make this peer ignore the tier's records.
        if !cache.mayHaveValues, hostOptions.format != nil, let known = caches[name]?.descriptor.format {
            hostOptions.format = known
        }
        let types = CacheTypes.hosted(fingerprint: cache.type, isVersioned: cache.isVersioned, options: hostOptions)
        var options = CacheOptions(hosting: cache.hostOptions.kind, copies: cache.copies)
        options.adopt(cache, storeBytes: storeBytes)
        options.replaces = replacedName(in: cache, named: name)
        guard (try? options.validate(cache: name, canLoadOwnKeys: false)) != nil else { return nil }
        let isRenamed = options.replaces != nil || !links.names(linkedTo: CacheName.base(of: name)).isEmpty
        guard cache.quorumSizes == nil || cache.hasVersions || isRenamed else { return nil }
        if let known = caches[name]?.descriptor.types {
            // If this peer only hosts the cache and the announced types or options are different, assume that a deploy is changing them,
            // and register the cache again. A relayed announcement may be outdated, so it can only supply options that are still unknown.
            guard types.replaces(known), !cache.isRelayed || known.hostOptions == nil else { return nil }
        }
        let hosted = register(name, options, types)
        return hosted?.descriptor.failure == nil ? hosted : nil
    }

    func handle(_ event: PluginEvent) {
        switch event {
        case .connectionOpened(let connection):
            announceAllCaches(to: connection)
        case .inputAdded(let dependentName):
            if let dependent = caches[dependentName] {
                Self.announce(dependent)
            }
        case .connectionClosed(let connection):
            caches.announcements.closed(connection)
            for (cache, format) in releaseWatch.formats(remainingAfter: connection) {
                adopt(format, in: cache)
            }
        case .tick:
            for cache in caches.all where cache.fields.takeChange() {
                Self.announce(cache)
                releaseWatch.review(cache.name)
            }
        default:
            break
        }
    }

    /// After a rollback, a host would otherwise write the remaining release's values to the tier under the canary's format.
    private func adopt(_ format: ValueFormat, in hosted: UntypedCache) {
        let types = hosted.descriptor.types
        guard var hostOptions = types.hostOptions, let options = hosted.descriptor.options as? CacheOptions else { return }
        hostOptions.format = format
        let updated = CacheTypes.hosted(fingerprint: types.fingerprint, isVersioned: types.isVersioned, options: hostOptions)
        caches.announcements.hostingLock.withLock { _ in
            // A concurrent announcement is more recent.
            guard caches[hosted.name] === hosted else { return }
            _ = register(hosted.name, options, updated)
        }
    }

    private func announceAllCaches(to connection: PeerConnection) {
        let announced = caches.all.filter(isAnnouncedHere)
        Self.announce(announced.flatMap { announcements(of: $0, for: connection) }, to: connection)
    }

    private func announcements(of cache: UntypedCache, for connection: PeerConnection) -> [WireCache] {
        guard connection.role == .observer else {
            return [WireCache(cache)]
        }
        // An observer may never connect to the peer that has declared a dependency, so it is told all known inputs.
        let inputs = dependencies.allInputs(of: cache.name)
        guard !inputs.isEmpty else {
            let announcement = WireCache(cache)
            return announcement.concernsObservers || cache.otherVersions.node.isLinked ? [announcement] : []
        }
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
        guard let name = String(validating: cache.name, as: UTF8.self) else { return }
        caches.announcements.record(cache, named: name, from: connection)
        let isNewlyHosted = caches.announcements.hostingLock.withLock { _ in
            let wasUnknown = caches[name] == nil
            guard let hosted = host(cache) else { return false }
            // Peers that disagree on a cache's options would otherwise answer each other's announcements for ever.
            if wasUnknown {
                announceStrictCaches(around: hosted)
            }
            return true
        }
        linkToReplacedCache(cache)
        releaseWatch.record(cache, named: name, from: connection)
        guard let known = registeredCache(for: cache) else { return }
        if isNewlyHosted, !isObserver {
            Self.announceLinkedCaches(of: known)
        }

        if cache.quorumSizes == nil {
            caches.recordAnnouncement(of: known, ackedBy: cache.ackedBy)
        }
        let inputs = cache.inputs.compactMap { String(validating: $0, as: UTF8.self) }
        let hasNewInputs = dependencies.add(known.name, dependsOn: inputs, isRelayed: cache.isRelayed)
        if !cache.isRelayed {
            dependencies.announcers.record(connection.peer, announcing: inputs, of: known.name)
        }

        // Observers connect to only a few members, so members relay an observer's new caches, and all new dependencies.
        // A linked cache is always relayed, because the other members may be retiring it.
        let isNewFromObserver = (isNewlyHosted || known.otherVersions.node.isLinked) && connection.role == .observer
        guard !isObserver, hasNewInputs || isNewFromObserver else { return }
        var relayed = cache
        relayed.isRelayed = true
        Self.broadcast(relayed, in: known.cluster)
    }

    /// Adopts the announced `replaces` option, but only for a hosted cache. A cache that this process registered must keep its own options.
    /// Otherwise a deploy that removes `replaces` would never unlink the two caches.
    private func linkToReplacedCache(_ cache: WireCache) {
        guard let known = registeredCache(for: cache), known.descriptor.types.isHosted else { return }
        if let replaced = replacedName(in: cache, named: known.name) {
            links.add(known.baseName, replaces: replaced)
        }
    }

    /// A cache is never linked to its own name.
    private func replacedName(in cache: WireCache, named name: String) -> String? {
        guard let replaced = String(validating: cache.replaces, as: UTF8.self), !replaced.isEmpty else { return nil }
        return replaced == CacheName.base(of: name) ? nil : replaced
    }

    private func registeredCache(for cache: WireCache) -> UntypedCache? {
        cache.name.withUnsafeBytes { caches[$0] }
    }
}

extension CacheDescriptor {
    /// A hosted cache without announced options only stands for a replaced cache's records in the tier.
    fileprivate var isAnnounced: Bool { failure == nil && (!types.isHosted || types.hostOptions != nil) }
}

extension UntypedCache {
    fileprivate var ownHostOptions: HostOptions {
        var options = (descriptor.options as? CacheOptions)?.hostOptions(in: entries.store) ?? HostOptions(kind: descriptor.kind)
        options.failsClosed = descriptor.failsClosed
        options.format = descriptor.format
        return options
    }
}

extension WireCache {
    /// Observers store no values, but their writes must reach derived values and linked caches.
    fileprivate var concernsObservers: Bool { !inputs.isEmpty || !replaces.isEmpty || hasVersions }

    fileprivate init(_ cache: UntypedCache, inputs: [String]? = nil) {
        let options = cache.descriptor.options
        let types = cache.descriptor.types
        let replaces = types.isHosted ? cache.invalidator.links.nameReplaced(by: cache.baseName) : options.replaces
        self.init(
            name: cache.descriptor.nameBytes,
            type: cache.descriptor.typeFingerprint,
            copies: options.copies,
            ackedBy: options.ackedBy,
            nearFor: TimeToLive(roundingUp: TimeSpan(options.effectiveNearFor)),
            staleFor: TimeToLive(roundingUp: TimeSpan(options.staleFor)),
            isVersioned: types.isVersioned,
            isRelayed: types.isHosted,
            replaces: Array((replaces ?? "").utf8),
            hostOptions: types.hostOptions ?? cache.ownHostOptions
        )

        let inputNames = inputs ?? cache.derivedValues.dependencies.inputsToAnnounce(of: cache.descriptor)
        fields = cache.fields.definitions
        mayHaveValues = cache.fields.mayHaveValues
        hasVersions = cache.descriptor.isVersion || cache.otherVersions.node.hasOtherVersions
        self.inputs = inputNames.map { Array($0.utf8) }
    }
}
