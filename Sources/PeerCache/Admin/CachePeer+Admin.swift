internal import NIOCore
internal import NIOHTTP1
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
        let site = AdminSite(core: core, transport: { self.transport }, gate: AdminGate(token: settings.token))
        let server = AdminServer { await site.answer($0) }
        do { try await server.start(settings, group: core.configuration.eventLoopGroup) } catch {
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
