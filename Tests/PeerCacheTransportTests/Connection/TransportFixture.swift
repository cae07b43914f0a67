import Logging
import NIOCore
import NIOPosix
import PeerCacheCore
import PeerCacheMembership
import PeerCacheProtocol
import PeerCacheTransport
import Testing

/// Runs one transport on a loopback port for a test. The transport has no cache, and by default it does not authenticate peers.
final class TransportFixture: Sendable {
    static let id = PeerID(high: 0xE0, low: 0xE1)
    let transport: PeerTransport
    let handler = RequestCounter()
    let settings = SettingsFingerprint(hashKey: 7)
    let address: PeerAddress
    var port: UInt16 { address.port }
    private let recordedEvents: Recorder<MembershipEvent>
    private let reported: Recorder<GossipMachine.ConnectionOutcome>
    private let running: Task<Void, Never>

    init(
        _ id: PeerID = TransportFixture.id,
        clock: ClusterClock = ClusterClock(),
        configure: (inout TransportConfiguration) -> Void = { _ in },
        onEvent: @escaping @Sendable (MembershipEvent) -> Void = { _ in }
    ) async throws {
        var configuration = TransportConfiguration(
            handshake: try Self.handshake(of: id),
            settings: settings,
            bind: PeerAddress(host: "127.0.0.1", port: 0),
            record: MemberRecord(id: id, address: PeerAddress(host: "127.0.0.1", port: 0)),
            group: MultiThreadedEventLoopGroup.singleton,
            logger: Logger(label: "bench") { _ in SwiftLogNoOpLogHandler() }
        )
        configuration.limits.requestsMax = 100
        // Use long timeouts, because scripted peers send only what the test needs and the host may be slow.
        configuration.limits.unresponsiveTimeout = .seconds(100)
        configuration.gossip.period = .seconds(60)
        configure(&configuration)
        let heard = Recorder<MembershipEvent>()
        let reported = Recorder<GossipMachine.ConnectionOutcome>()
        self.reported = reported
        self.recordedEvents = heard
        let transport = PeerTransport(
            configuration,
            clock: clock,
            directory: ConnectionDirectory(),
            requestHandler: handler,
            onEvent: { event, _ in
                heard.append(event)
                onEvent(event)
            },
            onOutcome: { reported.append($1) }
        )
        self.transport = transport
        address = try await transport.start()
        running = Task { await transport.run() }
    }

    /// The membership events emitted so far.
    var events: [MembershipEvent] { recordedEvents.all }

    /// The outcomes of dials and connections reported so far, except for successful handshakes.
    var evidence: [GossipMachine.ConnectionOutcome] {
        reported.all.filter {
            if case .established = $0 {
                false
            } else {
                true
            }
        }
    }

    func stop() async {
        running.cancel()
        await transport.stop()
    }

    /// Returns the bytes that a peer with this ID sends to establish a connection.
    func introduction(of id: PeerID, reading: ClockReading = .zero) throws -> [UInt8] {
        RawPeer.introduction(of: id, try Self.handshake(of: id), settings, reading: reading)
    }

    static func handshake(of id: PeerID) throws -> HandshakeConfiguration {
        try HandshakeConfiguration(cluster: "bench", security: .insecure, me: id)
    }

    /// Connects a raw peer with this ID, and returns it with the transport's end of the connection.
    func peer(_ id: PeerID, windowBytes: CInt = 0) async throws -> (RawPeer, PeerConnection) {
        let introduction = try introduction(of: id)
        let port = port
        let peer = try await RawPeer.blocking {
            let peer = try RawPeer(port: port, windowBytes: windowBytes)
            _ = peer.write(introduction)
            _ = peer.readAnswer()
            return UncheckedBox(peer)
        }
        return (peer.value, try await connection(to: id))
    }

    func connection(to id: PeerID) async throws -> PeerConnection {
        _ = try await eventually { self.transport.directory.connection(to: id) != nil }
        return try #require(transport.directory.connection(to: id), "\(evidence)")
    }

    static func run(
        on group: any EventLoopGroup = MultiThreadedEventLoopGroup.singleton,
        limits: (inout ConnectionLimits) -> Void = { _ in },
        _ body: (TransportFixture) async throws -> Void
    ) async throws {
        let bench = try await TransportFixture { configuration in
            configuration.group = group
            limits(&configuration.limits)
        }
        do {
            try await body(bench)
        } catch {
            await bench.stop()
            throw error
        }
        await bench.stop()
    }
}

/// A thread-safe list in which tests collect values.
final class Recorder<Element: Sendable>: Sendable {
    private let elements = Lock<[Element]>([])
    var all: [Element] { elements.withLock { $0 } }

    func append(_ element: Element) {
        elements.withLock { $0.append(element) }
    }
}

/// A request handler that counts requests. It responds only if the test does so in `onRequest`.
final class RequestCounter: MessageHandler {
    private let state = Lock((requests: 0, closed: 0))
    /// Called on the event loop with each request's ID.
    let onRequest = Lock<(@Sendable (UInt64, PeerConnection) -> Void)?>(nil)
    var requests: Int { state.withLock { $0.requests } }
    /// The number of connections that have closed.
    var closed: Int { state.withLock { $0.closed } }

    func handle(_ message: IncomingMessage) {
        state.withLock { $0.requests += 1 }
        onRequest.withLock { $0 }?(message.reply.id, message.reply.connection)
    }

    func cancelled(requestID: UInt64, on connection: PeerConnection) {}
    func invalidated(_ invalidation: WireInvalidation, by peer: PeerID) {}

    func closed(_ connection: PeerConnection) {
        state.withLock { $0.closed += 1 }
    }
}

extension Response {
    /// The reason why the call got no response, or `nil` if it got one.
    var error: PeerCallError? {
        guard case .unanswered(let error) = self else { return nil }
        return error
    }
}

/// Polls until the condition is true. Returns `false` if the condition is still false after 20 s.
func eventually(_ condition: () -> Bool) async throws -> Bool {
    let deadline = ContinuousClock.now + .seconds(20)
    while ContinuousClock.now < deadline {
        if condition() {
            return true
        }
        try await Task.sleep(for: .milliseconds(5))
    }
    return condition()
}

/// A log handler that records the messages of warnings and errors.
struct LineRecorder: LogHandler {
    let lines: Recorder<String>
    var metadata: Logger.Metadata = [:]
    var logLevel = Logger.Level.warning

    subscript(metadataKey key: String) -> Logger.Metadata.Value? {
        get { metadata[key] }
        set { metadata[key] = newValue }
    }

    func log(event: LogEvent) {
        lines.append("\(event.message)")
    }
}
