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

    func report(key: [UInt8], in name: String) async throws(KeyLookupError) -> KeyReport {
        guard let cache = peer.engine.caches.onePerName.first(where: { $0.baseName == name }) else { throw .unknownCache }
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
