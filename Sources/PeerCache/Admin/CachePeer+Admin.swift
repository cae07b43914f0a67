internal import PeerCacheEngine
internal import PeerCacheAdmin

extension CachePeer {
    /// The address of the admin port as `host:port`, or nil if ``CachePeerConfiguration/admin`` is not set or the peer is not running.
    public var adminAddress: String? {
        guard let settings = configuration.admin, let port = metrics.adminServer.withLock({ $0 })?.port else { return nil }
        return PeerAddress(host: settings.host, port: UInt16(port)).description
    }

    /// Runs `body` while the admin port is open, if one is configured.
    func withAdmin(_ body: () async throws -> Void) async throws {
        // If the event loops have been shut down, the port cannot be opened. Run `body` anyway, so that `body` reports the error.
        guard let settings = configuration.admin, await configuration.eventLoopGroup.next().perform({}) else {
            try await body()
            return
        }
        let server = AdminServer(source: PeerAdminSource(peer: self), token: settings.token)
        do {
            try await server.start(host: settings.host, port: settings.port, group: configuration.eventLoopGroup)
        } catch {
            let text = ": cannot listen on \(settings.host), port \(settings.port). Use a free port and an address of this machine."
            throw PeerCacheError(.addressUnavailable, SettingProblem(property: "admin", text: text), underlying: error)
        }
        metrics.adminServer.withLock { $0 = server }
        let result: Result<Void, any Error>
        do {
            result = .success(try await body())
        } catch {
            result = .failure(error)
        }
        metrics.adminServer.withLock { $0 = nil }
        await server.stop()
        try result.get()
    }

    /// This peer's status as JSON, or nil if the peer is not listening.
    var statusJSON: [UInt8]? { cluster.lifecycle.transport == nil ? nil : metrics.recent.json(statistics) }

    func clusterStatus() async -> ClusterStatus {
        var status = await metrics.collector.status { self.metrics.recent.status(self.statistics) }
        status.region = configuration.identity.region
        if isObserver {
            status.observerConditions = metrics.conditions.withLock { $0.active }
            status.observerFeatures = metrics.recent.status(statistics).features
        }
        return status
    }
}

/// Supplies the admin port with the state of a peer.
private struct PeerAdminSource: AdminDataSource {
    let peer: CachePeer

    var isReady: Bool { peer.readiness.isReady }
    var cacheNames: [String] { peer.engine.caches.onePerName.map(\.baseName) }

    func metrics() -> (contentType: String, body: ByteBuffer) {
        (MetricsPage.contentType, MetricsPage.text(peer.statistics))
    }

    func clusterStatus() async -> ClusterStatus {
        await peer.clusterStatus()
    }

    func keysAreSecret(in cache: String) -> Bool {
        peer.engine.caches.versions(of: cache).contains { $0.descriptor.keysAreSecret }
    }

    private func cache(named name: String) throws(KeyLookupError) -> UntypedCache {
        guard let cache = peer.engine.caches.onePerName.first(where: { $0.baseName == name }) else { throw .unknownCache }
        return cache
    }

    /// Returns nil if the cache takes any bytes as keys, or if this peer only hosts it.
    private func keyType(of cache: UntypedCache) -> (any CacheKey.Type)? {
        guard !cache.storesPages else { return nil }
        return peer.keyTypes.withLock { $0[cache.baseName] }
    }

    func keyBytes(ofText text: String, in name: String) throws(KeyLookupError) -> [UInt8] {
        let cache = try cache(named: name)
        guard let keyType = keyType(of: cache) else {
            if cache.descriptor.types.isHosted, cache.descriptor.typeFingerprint != 0 {
                throw KeyLookupError(message: "This peer has not registered the cache, so it does not know its key type. Choose one.")
            }
            return Array(text.utf8)
        }
        // Copying a key often adds spaces. They can be a part of a string, so the text is tried unchanged first.
        let withoutSpaces = text.filter { !$0.isWhitespace }
        guard let bytes = keyType.keyBytes(ofText: text) ?? keyType.keyBytes(ofText: withoutSpaces) else {
            throw KeyLookupError(
                message: "The key is not a valid `\(keyType)`. For a type of your own, add `init?(keyText:)`, or enter the key's bytes."
            )
        }
        return bytes
    }

    func report(key: [UInt8], in name: String) async throws(KeyLookupError) -> KeyReport {
        let cache = try cache(named: name)
        if let keyType = keyType(of: cache), key.withUnsafeBytes({ keyType.init(keyBytes: $0) }) == nil {
            throw KeyLookupError(message: "The cache's keys have the type `\(keyType)`. Choose the key type \"Automatic\".")
        }
        let bytes = cache.storesPages ? PageKey.bytes(ofTyped: key) : key
        guard bytes.count <= WireLimits.keyBytesMax else {
            throw KeyLookupError(message: "The key exceeds \(WireLimits.keyBytesMax) bytes.")
        }
        let key = cache.descriptor.key(bytes)
        let lastRead = cache.statistics.history.last(key.hash)
        let found: KeyExplanation
        do {
            found = try await KeyExplanation(of: key, in: cache)
        } catch {
            throw KeyLookupError(message: error.coded?.message ?? "\(error)")
        }
        let lastEvent = found.lastEvent.map { event in
            KeyReport.Event(loss: event.loss?.wire, age: event.millisecondsAgo.map(TimeSpan.milliseconds(_:)), peer: event.peer)
        }
        return KeyReport(
            slot: found.slot,
            owner: found.owner,
            replicas: found.replicas,
            answeredBy: found.answeredBy,
            isStored: found.isHeld,
            stamp: found.stamp,
            ttlLeft: found.ttlLeftMilliseconds.map { Duration.milliseconds($0) },
            hasNearCopy: found.hasNearCopy,
            lastRead: lastRead,
            lastEvent: lastEvent,
            dropReason: found.dropReason
        )
    }
}
