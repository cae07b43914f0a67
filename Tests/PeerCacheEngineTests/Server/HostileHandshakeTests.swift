import NIOCore
import NIOPosix
import PeerCache
import PeerCacheCore
import PeerCacheTesting
import PeerCacheTransport
import PeerCacheWireSamples
import Testing
@testable import PeerCacheTestSupport
import PeerCacheTestTraits

/// Tests clients that do not know the cluster secret. No matter what these clients send, they must not become members or disrupt the
/// cluster. The peer must disconnect them within its timeout.
@Suite(.realTime, .timeLimit(.minutes(3))) struct HostileHandshakeTests {
    private static let connections = 400

    /// Returns the bytes that one client sends. The client sends nothing after them.
    private func script(_ number: Int, _ random: inout SeededRandom, hello: [UInt8], cluster: String) throws -> [UInt8] {
        func noise(_ count: Int) -> [UInt8] {
            (0..<count).map { _ in UInt8(truncatingIfNeeded: random.next()) }
        }
        switch number % 8 {
        case 0:
            return []
        case 1:
            return noise(Int(1 + random.next() % 127))
        case 2:
            return noise(160)
        case 3:
            return noise(100_000)
        case 4:
            return Array(hello.prefix(Int(random.next() % 128)))  // A truncated hello.
        case 5:
            return hello + noise(32) + noise(1000)  // A replayed hello with a forged proof.
        case 6:
            var changed = hello
            changed[Int(random.next() % 128)] ^= 1 << UInt8(random.next() % 8)
            return changed + noise(32)
        default:
            // The correct cluster name with a wrong secret, followed immediately by frames.
            let secret = try ClusterSecret("another secret, also long enough")
            let ring = HandshakeSecurity.sharedSecret(try KeyRing(current: secret))
            let configuration = try HandshakeConfiguration(cluster: cluster, security: ring, me: PeerID(high: 3, low: random.next()))
            return DialerHandshake(configuration, expecting: nil).hello + noise(32) + HostileFrames.last
        }
    }

    @Test(arguments: Seeds.chosen(1...1)) func unauthenticatedClientsAreRejected(seed: UInt64) async throws {
        try await withCluster(of: 2) { peers in
            let caches = peers.map { $0.cache("rows", key: Int.self, value: String.self, options: .reloadable().with(nearFor: .zero)) }
            for key in 0..<50 {
                try await caches[0].set(key, "row \(key)")
            }
            let address = try #require(peers[0].address.flatMap { PeerAddress($0) })
            // A valid hello from a member, as an eavesdropper could have recorded it.
            let ring = HandshakeSecurity.sharedSecret(try KeyRing(current: ClusterSecret("a secret of the tests, long enough")))
            let member = try HandshakeConfiguration(cluster: "test", security: ring, me: PeerID(high: 4, low: 4))
            let hello = DialerHandshake(member, expecting: nil).hello
            var random = SeededRandom(seed: seed)
            let scripts = try (0..<Self.connections).map { try script($0, &random, hello: hello, cluster: "test") }
            try await withThrowingTaskGroup(of: [UInt8].self) { group in
                for script in scripts {
                    group.addTask { try await UnauthenticatedClient.run(with: Int(address.port), script) }
                }
                // The members keep serving in the meantime.
                for key in 0..<50 {
                    for cache in caches {
                        try await cache.expect(key, "row \(key)")
                    }
                }
                // Every connection is closed, and no client has received more than the response to a hello.
                for try await heard in group {
                    #expect(heard.count <= HandshakeSize.answer, "PEERCACHE_SEED=\(seed)")
                }
            }
            for peer in peers {
                #expect(peer.snapshot().members.count == 2)
            }
            for key in 0..<50 {
                for cache in caches {
                    try await cache.expect(key, "row \(key)")
                }
            }
        }
    }
}

/// A connection that sends some bytes and waits until the peer closes it.
private final class UnauthenticatedClient: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer
    private var received: [UInt8] = []
    private let ended: EventLoopPromise<[UInt8]>

    init(_ ended: EventLoopPromise<[UInt8]>) {
        self.ended = ended
    }

    /// Returns all bytes that the peer sent. Throws if the connection is still open long after the peer's own timeout.
    static func run(with port: Int, _ script: [UInt8]) async throws -> [UInt8] {
        let loop = MultiThreadedEventLoopGroup.singleton.next()
        let ended = loop.makePromise(of: [UInt8].self)
        let channel: any Channel
        do {
            channel = try await ClientBootstrap(group: loop)
                .channelInitializer { channel in
                    channel.eventLoop.makeCompletedFuture { try channel.pipeline.syncOperations.addHandler(UnauthenticatedClient(ended)) }
                }
                .connect(host: "127.0.0.1", port: port).get()
        } catch {
            ended.fail(error)
            throw error
        }
        let timeout = loop.scheduleTask(in: .seconds(60)) {
            ended.fail(ConditionTimeoutError(description: "an unauthenticated client is still connected"))
        }
        channel.writeAndFlush(ByteBuffer(bytes: script), promise: nil)
        defer { timeout.cancel() }
        return try await ended.futureResult.get()
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        received += unwrapInboundIn(data).readableBytesView
    }

    func channelInactive(context: ChannelHandlerContext) {
        ended.succeed(received)
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        context.close(promise: nil)
    }
}
