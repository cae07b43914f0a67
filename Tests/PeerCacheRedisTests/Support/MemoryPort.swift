import NIOCore
import NIOPosix
import PeerCache
import PeerCacheCore
import PeerCacheTransport
import Synchronization

@testable import PeerCacheRedis

/// Starts a Redis port on loopback, and runs `body` with a client of that port. By default, the databases are in-memory stores that behave
/// as if another peer owned the keys.
func withMemoryPort(_ server: RedisServer? = nil, _ body: (RespClient) async throws -> Void) async throws {
    let server = server ?? RedisServer(databases: (0..<2).map { .init(name: "\($0)", store: MemoryStore(isOwner: false)) }, password: nil)
    let tasks = TaskOwner(countMax: 1000)
    let listener = try await ServerBootstrap(group: MultiThreadedEventLoopGroup.singleton)
        .childChannelOption(.allowRemoteHalfClosure, value: true)
        .childChannelInitializer { channel in
            channel.eventLoop.makeCompletedFuture {
                let id = Int64(server.totalConnections.wrappingAdd(1, ordering: .relaxed).newValue)
                let session = Session(id: id, address: "", isAuthenticated: true)
                server.clients.withLock { $0[id] = session }
                channel.closeFuture.whenComplete { _ in server.clients.withLock { $0[id] = nil } }
                try channel.pipeline.syncOperations.addHandler(RedisHandler(server: server, tasks: tasks, session: session))
            }
        }
        .bind(host: "127.0.0.1", port: 0).get()
    defer { listener.close(promise: nil) }
    try await RespClient.connected(to: "127.0.0.1:\(listener.localAddress?.port ?? 0)", body)
}
