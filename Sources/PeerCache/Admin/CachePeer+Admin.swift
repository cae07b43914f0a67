internal import NIOCore
internal import PeerCacheAdmin
internal import PeerCacheCore
internal import PeerCacheProtocol
internal import PeerCacheTransport

extension CachePeer {
    /// Where the admin port listens, as `host:port`; nil: it does not (``CachePeerConfiguration/admin``), or the peer does not run.
    public var adminAddress: String? {
        guard let settings = core.configuration.admin, let port = core.metrics.server.withLock({ $0 })?.port else { return nil }
        return PeerAddress(host: settings.host, port: UInt16(port)).description
    }

    /// Does something with the admin port open, if there is to be one.
    func withAdmin(_ body: () async throws -> Void) async throws {
        // If the event loops have been shut down, nothing can listen: `body` says so.
        guard let settings = core.configuration.admin, await core.configuration.eventLoopGroup.next().perform({}) else {
            return try await body()
        }
        let server = AdminServer(source: PeerAdminSource(peer: self), token: settings.token)
        do { try await server.start(host: settings.host, port: settings.port, group: core.configuration.eventLoopGroup) } catch {
            throw PeerCacheError(
                .addressUnavailable,
                "admin: cannot listen at \(settings.host), port \(settings.port); use a port that no other process has, and an address of this machine",
                underlying: error)
        }
        core.metrics.server.withLock { $0 = server }
        let result: Result<Void, any Error>
        do { result = .success(try await body()) } catch { result = .failure(error) }
        core.metrics.server.withLock { $0 = nil }
        await server.stop()
        try result.get()
    }
}

/// Supplies the admin port with the state of a peer.
private struct PeerAdminSource: AdminDataSource {
    let peer: CachePeer

    var isReady: Bool { peer.readiness.isReady }
    var cacheNames: [String] { peer.core.caches.map(\.name) }

    func metrics() -> (contentType: String, body: ByteBuffer) {
        (MetricsPage.contentType, MetricsPage.text(MetricSource(peer.core, peer.transport)))
    }

    func clusterStatus() async -> ClusterStatus { await peer.core.metrics.collector.status(peer.core, peer.transport) }

    func keysAreSecret(in cache: String) -> Bool { peer.core.cache(named: cache)?.keysAreSecret == true }

    func report(key: [UInt8], in name: String) async throws(KeyProblem) -> KeyReport {
        guard let cache = peer.core.caches.first(where: { $0.name == name }) else { throw .unknownCache }
        let found: KeyExplanation
        do { found = try await cache.explain(cache.key(key)) } catch {
            throw KeyProblem(message: (error as? PeerCacheError)?.message ?? "\(error)")
        }
        return KeyReport(
            slot: found.slot, owner: found.owner, replicas: found.replicas, answeredBy: found.answeredBy, isHeld: found.isHeld,
            stamp: found.stamp, ttlLeftMilliseconds: found.ttlLeftMilliseconds, hasNearCopy: found.hasNearCopy,
            lastRead: found.lastRead.map(KeyReport.Source.init),
            lastEvent: found.lastEvent.map { KeyReport.Event(loss: $0.loss?.wire, millisecondsAgo: $0.millisecondsAgo, peer: $0.peer) })
    }
}

extension KeyReport.Source {
    fileprivate init(_ source: ReadSource) {
        self =
            switch source {
            case .near: .near
            case .own: .own
            case .peer: .peer
            case .fallback: .fallback
            case .loaded: .loaded
            case .absent: .absent
            }
    }
}

extension RequestServer {
    /// Tells another peer's admin page how this one is.
    func tellStatus(_ request: WireRequest, _ reply: Reply) {
        start(reply) { [peer] in
            guard let transport = peer.life.transport, let status = peer.metrics.recent.json(peer, transport) else {
                return reply.refuse(.shuttingDown)
            }
            status.withUnsafeBytes { bytes in
                var response = WireResponse(id: reply.id, status: .ok)
                response.value = bytes
                reply.connection.respond(response)
            }
        }
    }
}
