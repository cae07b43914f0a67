import NIOCore
import PeerCacheCore
import PeerCacheTransport
import Testing

@testable import PeerCache
@testable import PeerCacheRedis

/// A peer's Redis port on the in-memory network of a simulated test.
struct SimulatedPort: Sendable {
    private struct NotSimulated: Error {}

    static let cacheName = "database"

    let peer: CachePeer
    private let tasks: TaskOwner
    private let listener: any Channel
    private let clientLoop: any SimulatedEventLoop

    init(_ peer: CachePeer) async throws {
        self.peer = peer
        guard let runtime = CurrentRuntime.simulated, let loop = peer.eventLoopGroup as? any SimulatedEventLoop else {
            throw NotSimulated()
        }
        clientLoop = runtime.makeEventLoop()
        let store = CacheStore(cache: ByteCache(peer, Self.cacheName))
        let server = RedisServer(databases: [.init(name: Self.cacheName, store: store)], password: nil)
        let tasks = TaskOwner(countMax: 1000, threads: .library)
        self.tasks = tasks
        listener = try loop.listen(at: PeerAddress(host: "127.0.0.1", port: 0)) { channel in
            channel.eventLoop.makeCompletedFuture {
                let session = Session(id: 1, address: "", isAuthenticated: true)
                try channel.pipeline.syncOperations.addHandler(RedisHandler(server: server, tasks: tasks, session: session))
            }
        }
        try await listener.setOption(.autoRead, value: true).get()
    }

    func withClient(_ body: (RespClient) async throws -> Void) async throws {
        let port = try #require(listener.localAddress?.port)
        let address = PeerAddress(host: "127.0.0.1", port: UInt16(port))
        let loop = clientLoop
        func connect(_ handler: any ChannelHandler & Sendable) async throws -> any Channel {
            let connection: EventLoopFuture<any Channel> = loop.flatSubmit {
                loop.connect(to: address, within: .seconds(1)) { channel in channel.pipeline.addHandler(handler) }
            }
            return try await connection.get()
        }
        try await RespClient.connected(by: connect, body)
    }

    func close() {
        listener.close(promise: nil)
        tasks.stop()
    }
}
