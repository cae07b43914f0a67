internal import PeerCacheCore
internal import PeerCacheProtocol
internal import PeerCacheTransport

/// Fast caches that only other peers have registered: this one keeps and serves their values all the same, as the key's place says, and has no loader
/// for them. Each peer tells the others of its caches before it asks anything about them: with a new connection, and when a cache is added.
extension LocalPeer {
    /// - Parameter isRelayed: they were told to this peer by an observer, which has connections to few.
    func introduce(_ caches: [UntypedCache], to connection: PeerConnection, isRelayed: Bool = false) {
        // Observers hold nothing.
        guard connection.role == .peer else { return }
        let known = caches.filter { $0.scheme == nil && $0.failure == nil }.map { WireCache($0, isRelayed: isRelayed) }
        for start in stride(from: 0, to: known.count, by: WireCaches.countMax) {
            let value = WireCaches.bytes(known[start..<min(known.count, start + WireCaches.countMax)])
            _ = connection.post { id, frames in
                value.withUnsafeBytes { value in
                    var request = WireRequest(kind: .introduce, cache: UnsafeRawBufferPointer(start: nil, count: 0))
                    (request.id, request.value) = (id, value)
                    frames.append(request)
                }
            }
        }
    }

    func introduce(_ cache: UntypedCache, isRelayed: Bool = false) {
        for connection in directory.all() { introduce([cache], to: connection, isRelayed: isRelayed) }
    }

    /// Takes in what another peer tells of a cache.
    /// - Returns: the cache, if it was not known here.
    func host(_ cache: WireCache) -> UntypedCache? {
        let types = CacheTypes.hosted(fingerprint: cache.type, isVersioned: cache.isVersioned)
        guard !isObserver, let name = String(validating: cache.name, as: UTF8.self) else { return nil }
        let options = CacheOptions(
            copies: cache.copies, ackedBy: cache.ackedBy, nearFor: Duration(milliseconds: cache.nearMilliseconds),
            staleFor: Duration(milliseconds: cache.staleMilliseconds))
        guard (try? options.validate(cache: name)) != nil, options.scheme == nil else { return nil }
        let known = self.cache(named: name)
        // Who registers other types under the name comes with a deploy that changes them.
        if let known, !known.types.isHosted || known.types == types || cache.isRelayed { return nil }
        let hosted = register(name, options: options, types: types, loader: nil)
        return known == nil && hosted.failure == nil ? hosted : nil
    }
}

extension WireCache {
    fileprivate init(_ cache: UntypedCache, isRelayed: Bool) {
        let options = cache.options, replaces = cache.types.isHosted ? cache.peer.cacheLinks.nameReplaced(by: cache.name) : options.replaces
        self.init(
            name: cache.nameBytes, type: cache.typeFingerprint, copies: options.copies, ackedBy: options.ackedBy,
            nearMilliseconds: UInt64(options.nearLife.millisecondsRoundedUp),
            staleMilliseconds: UInt64(options.staleFor.millisecondsRoundedUp),
            isVersioned: cache.types.isVersioned, isRelayed: isRelayed || cache.types.isHosted,
            replaces: Array((replaces ?? "").utf8))
    }
}

extension RequestServer {
    /// Another peer tells of its caches.
    func introduced(_ request: WireRequest, _ connection: PeerConnection) {
        let reply = Reply(id: request.id, connection: connection)
        guard let caches = try? WireCaches.read(request.value) else { return reply.refuse(.malformed) }
        for cache in caches {
            let hosted = peer.host(cache)
            // A cache that is registered here follows its own options, so the link ends with the deploy that removes it.
            if let replaced = String(validating: cache.replaces, as: UTF8.self), !replaced.isEmpty,
                let known = cache.name.withUnsafeBytes({ peer.cache(named: $0) }), known.types.isHosted, known.name != replaced
            {
                peer.cacheLinks.add(known.name, replaces: replaced)
            }
            guard let hosted, connection.role == .observer else { continue }
            peer.introduce(hosted, isRelayed: true)
        }
        reply.send(.ok)
    }

    func opened(_ connection: PeerConnection) {
        peer.introduce(peer.caches, to: connection)
        peer.tagForwarder.opened(connection, peer)
    }
}
