import NIOCore
@testable import PeerCache
import PeerCacheCore
import PeerCacheMembership
import PeerCacheProtocol
import PeerCacheRPC
@testable import PeerCacheTransport
import Testing

/// A fake cluster member that speaks the wire protocol and lets the test decide how to respond to each request.
final class ScriptedPeer: Sendable {
    /// Returns the status to respond with, or nil to send no response.
    typealias Script = @Sendable (RequestKind) -> ResponseStatus?
    /// Handles a request that needs more than a status in its response. Returns false to leave the request to the script.
    typealias Responder = @Sendable (WireRequest, PeerConnection) -> Bool

    let id: PeerID
    private let transport: PeerTransport
    private let handler: Handler
    private let directory = ConnectionDirectory()

    private init(
        id: PeerID,
        seed: PeerAddress,
        weight: UInt16,
        group: any EventLoopGroup,
        script: @escaping Script,
        answer: @escaping Responder
    ) throws {
        self.id = id
        let configuration = testConfiguration()
        let security = HandshakeSecurity.sharedSecret(try KeyRing(current: ClusterSecret("a secret of the tests, long enough")))
        var record = MemberRecord(id: id, address: PeerAddress(host: "127.0.0.1", port: 0))
        record.weight = weight
        var transport = TransportConfiguration(
            handshake: try HandshakeConfiguration(cluster: configuration.cluster, security: security, me: id),
            settings: SettingsFingerprint(hashKey: try HashKey(nil, security: security, cluster: configuration.cluster).fingerprint),
            bind: record.address,
            record: record,
            group: group,
            logger: configuration.logger
        )
        transport.discovery = { [seed] }
        handler = Handler(script: script, answer: answer)
        self.transport = PeerTransport(transport, clock: ClusterClock(), directory: directory, requestHandler: handler)
    }

    /// Starts a scripted peer that joins the cluster of `peer` and stays a member while `body` runs. The scripted peer owns keys if
    /// `weight` is not zero.
    ///
    /// If both peers dial, they keep only the connection that the peer with the lower ID dialled. The scripted peer's ID is lower than any
    /// real peer's ID, so its connection always stays open.
    static func join(
        _ peer: CachePeer,
        weight: UInt16,
        group: any EventLoopGroup = testEventLoopGroup(),
        script: @escaping Script = { _ in nil },
        answer: @escaping Responder = { _, _ in false },
        _ body: (ScriptedPeer, PeerConnection) async throws -> Void
    ) async throws {
        let address = try #require(peer.address.flatMap { PeerAddress($0) })
        let peerID = peer.cluster.me
        let scripted = try ScriptedPeer(
            id: PeerID(high: 0, low: .random(in: .min ... .max)),
            seed: address,
            weight: weight,
            group: group,
            script: script,
            answer: answer
        )
        let transport = scripted.transport
        _ = try await transport.start()
        let discovery = Task { await transport.run() }
        do {
            try await eventually("the scripted peer is a member") {
                peer.snapshot().members.contains { $0.id == scripted.id.description } && scripted.directory.connection(to: peerID) != nil
            }
            try await body(scripted, try #require(scripted.directory.connection(to: peerID)))
        } catch {
            discovery.cancel()
            await transport.stop()
            throw error
        }
        discovery.cancel()
        await transport.stop()
    }

    /// Returns the current connection to `peer`, if there is one.
    func connection(to peer: PeerID) -> PeerConnection? {
        directory.connection(to: peer)
    }

    /// Returns the number of requests of the given kind received so far.
    func count(of kind: RequestKind) -> Int {
        handler.kinds.withLock { $0.count { $0 == kind } }
    }

    /// The number of lease renewals received so far. Renewals are acknowledged without consulting the script.
    var renewalCount: Int { handler.renewals.withLock { $0 } }

    private final class Handler: MessageHandler {
        let renewals = Lock(0)
        let kinds = Lock<[RequestKind]>([])
        let script: Script
        let answer: Responder

        init(script: @escaping Script, answer: @escaping Responder) {
            self.script = script
            self.answer = answer
        }

        func handle(_ message: IncomingMessage) {
            let request = message.wire
            let connection = message.reply.connection
            if request.kind == .renewLease {
                renewals.withLock { $0 += 1 }
                return connection.respond(WireResponse(id: request.id, status: .ok))
            }
            if request.kind == .reportReads {
                return
            }
            kinds.withLock { $0.append(request.kind) }
            if answer(request, connection) {
                return
            }
            guard request.id != 0, let status = script(request.kind) else { return }
            var body: [UInt8] = []
            if request.kind == .slotReport, status == .ok {
                let emptyReport = SlotReport(origin: .zero, slots: SlotSet()) { _ in nil }
                body = PayloadEncoder.reportResponse(emptyReport, clearWatermarks: [])
            }
            body.withUnsafeBytes { bytes in
                var response = WireResponse(id: request.id, status: status)
                response.value = bytes
                connection.respond(response)
            }
        }

        func cancelled(requestID: UInt64, on connection: PeerConnection) {}
        func invalidated(_ invalidation: WireInvalidation, by peer: PeerID) {}
        func closed(_ connection: PeerConnection) {}
    }
}
