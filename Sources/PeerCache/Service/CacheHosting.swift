internal import PeerCacheEngine

/// Fast caches that only other peers have registered: this one keeps and serves their values all the same, as the key's place says, and has no loader
/// for them. Each peer tells the others of its caches before it asks anything about them: with a new connection, and when a cache is added.
struct CacheHosting: Plugin {
    let caches: CacheRegistry
    let links: CacheLinks
    /// Registers a cache without a loader. Returns nil on an observer, which stores nothing.
    let register: @Sendable (String, CacheOptions, CacheTypes) -> UntypedCache?

    /// - Parameter isRelayed: they were told to this peer by an observer, which has connections to few.
    private static func introduce(_ caches: [UntypedCache], to connection: PeerConnection, isRelayed: Bool = false) {
        // Observers hold nothing.
        guard connection.role == .peer else { return }
        let known = caches.filter { $0.scheme == nil && $0.failure == nil }.map { WireCache($0, isRelayed: isRelayed) }
        for start in stride(from: 0, to: known.count, by: WireCaches.countMax) {
            connection.post(Message(.introduce, body: WireCaches.bytes(known[start..<min(known.count, start + WireCaches.countMax)])))
        }
    }

    static func introduce(_ cache: UntypedCache, isRelayed: Bool = false) {
        for connection in cache.cluster.directory.all() { introduce([cache], to: connection, isRelayed: isRelayed) }
    }

    /// Takes in what another peer tells of a cache.
    /// - Returns: the cache, if it was not known here.
    func host(_ cache: WireCache) -> UntypedCache? {
        let types = CacheTypes.hosted(fingerprint: cache.type, isVersioned: cache.isVersioned)
        guard let name = String(validating: cache.name, as: UTF8.self) else { return nil }
        let options = CacheOptions(
            copies: cache.copies, ackedBy: cache.ackedBy, nearFor: Duration(milliseconds: cache.nearMilliseconds),
            staleFor: Duration(milliseconds: cache.staleMilliseconds))
        guard (try? options.validate(cache: name)) != nil, options.scheme == nil else { return nil }
        let known = caches[name]
        // Who registers other types under the name comes with a deploy that changes them.
        if let known, !known.types.isHosted || known.types == types || cache.isRelayed { return nil }
        let hosted = register(name, options, types)
        return known == nil && hosted?.failure == nil ? hosted : nil
    }

    func handle(_ event: PluginEvent) { if case .connectionOpened(let connection) = event { Self.introduce(caches.all, to: connection) } }

    func answer(_ message: IncomingMessage) -> Bool {
        guard case .introduce = message.request else { return false }
        let introduced = try? WireCaches.read(message.body)
        for cache in introduced ?? [] {
            let hosted = host(cache)
            // A cache that is registered here follows its own options, so the link ends with the deploy that removes it.
            if let replaced = String(validating: cache.replaces, as: UTF8.self), !replaced.isEmpty,
                let known = cache.name.withUnsafeBytes({ caches[$0] }), known.types.isHosted, known.name != replaced
            {
                links.add(known.name, replaces: replaced)
            }
            if let hosted, message.reply.connection.role == .observer { Self.introduce(hosted, isRelayed: true) }
        }
        message.reply.send(introduced == nil ? .refused(.malformed) : .ok)
        return true
    }
}

extension WireCache {
    fileprivate init(_ cache: UntypedCache, isRelayed: Bool) {
        let options = cache.options, replaces = cache.types.isHosted ? cache.links.nameReplaced(by: cache.name) : options.replaces
        self.init(
            name: cache.nameBytes, type: cache.typeFingerprint, copies: options.copies, ackedBy: options.ackedBy,
            nearMilliseconds: UInt64(options.nearLife.millisecondsRoundedUp),
            staleMilliseconds: UInt64(options.staleFor.millisecondsRoundedUp),
            isVersioned: cache.types.isVersioned, isRelayed: isRelayed || cache.types.isHosted,
            replaces: Array((replaces ?? "").utf8))
    }
}
