// This module serves a peer's caches over the Redis protocol. `RedisPort` accepts connections and gives each one a `RedisHandler`. The
// handler parses commands with `RespParser`, and its `Session` looks them up in the `CommandTable`. `KeyRunner` executes reads and
// single-key commands. `AtomicRunner` executes transactions, scripts and multi-key writes. Both access the caches through `KeyStore`.

internal import Logging
internal import NIOCore
internal import NIOPosix
public import PeerCache
internal import PeerCacheCore
internal import PeerCacheTransport
public import ServiceLifecycle
internal import Synchronization

/// A service that exposes a peer's caches to Redis clients, such as `redis-cli` and the caching libraries of other languages.
///
/// Add it to the `CacheProcess`. Without one, list it after the peer in a `ServiceGroup`, or call ``run()`` from your own task.
/// ```swift
/// let port = try RedisPort(process.peer, databases: ["pages", "sessions"])
/// process.add(port)
/// ```
/// Each database is backed by the cache of the same name, so all peers serve the same keys. If a Swift cache of that name stores strings or
/// bytes, Redis clients and Swift code see the same values. Client connections are not encrypted.
public final class RedisPort: Service, Sendable {
    /// A cache that is exposed as a Redis database. You can use a string literal to specify the cache's name.
    public struct Database: Sendable, Hashable, ExpressibleByStringLiteral {
        /// The cache's name, 1...128 bytes of UTF-8.
        public var cache: String
        /// The options with which the port registers the cache. `ttl` applies to values that clients set without an expiry.
        ///
        /// With nil, the port serves the cache that the program registers under the name. If there is none, the database is best-effort:
        /// like a Redis server that evicts, it can lose any key.
        public var options: CacheOptions?

        /// Creates a database backed by the named cache.
        public init(cache: String, options: CacheOptions? = nil) {
            self.cache = cache
            self.options = options
        }

        /// Creates a database backed by the named cache, without ``options``.
        public init(stringLiteral cache: String) {
            self.init(cache: cache)
        }

        /// The default databases, `redis-0` to `redis-15`, which match the 16 databases of Redis.
        public static let standard = (0..<16).map { Database(cache: "redis-\($0)") }
    }

    private struct State {
        var hasRun = false
        var listener: (any Channel)?
        var connections: [ObjectIdentifier: any Channel] = [:]
    }

    /// The length of the queue of connections that have not been accepted yet. Redis has the same default.
    private static let backlog: Int32 = 511
    /// How long a shutdown waits for the commands in flight.
    private static let drainTimeout = TimeSpan.seconds(2)
    /// How often a shutdown checks whether all connections have closed.
    private static let drainPollInterval = Duration.milliseconds(5)

    private let peer: CachePeer
    private let host: String
    private let port: Int
    private let server: RedisServer
    private let state = Lock(State())
    /// The tasks that run the commands that cannot be answered immediately, for example because they involve other peers.
    private let tasks = TaskOwner(countMax: 65_536)

    /// Validates the settings and registers the caches. The port is not opened until you call ``run()``.
    /// - Parameters:
    ///   - peer: The peer whose caches are served. An observer forwards all requests to other peers.
    ///   - host: The IP address or host name to listen on. The default, 127.0.0.1, accepts only local connections.
    ///   - port: The TCP port, 0...65,535. With 0, the system picks a port, which ``address`` returns. The default is 6379.
    ///   - password: The password that clients must send first, with the user name `default` or none. It must be 16...512 bytes of UTF-8
    ///     and is required unless `host` is a loopback address. If it is nil, any client that can reach the port may read and write.
    ///   - databases: The caches to serve, 1...1,024 of them. Clients select a database by its index and start with the first.
    ///   - connectionsMax: The maximum number of connected clients, 1...1,000,000. Further clients receive an error. The default is 4,096.
    /// - Throws: `.invalidConfiguration` if a setting is invalid. The message names the setting, its value and the allowed values.
    public init(
        _ peer: CachePeer,
        host: String = "127.0.0.1",
        port: Int = 6379,
        password: String? = nil,
        databases: [Database] = Database.standard,
        connectionsMax: Int = 4096
    ) throws {
        try Self.validate(host: host, port: port, password: password, databases: databases, connectionsMax: connectionsMax)
        self.peer = peer
        self.host = host
        self.port = port

        var limits = ServerLimits()
        limits.connectionsMax = connectionsMax
        limits.clientBytesMax = peer.bufferBytes
        limits.valueBytesMax = peer.valueBytesMax
        limits.valueLimitMessage = peer.valueLimitDescription

        let served = databases.map { database in
            let declared = database.options.map { ByteCache(peer, database.cache, options: $0) }
            let cache = declared ?? ByteCache(peer, database.cache)
            return RedisServer.Database(name: database.cache, store: CacheStore(cache: cache))
        }
        server = RedisServer(databases: served, password: password, limits: limits, snapshot: { peer.snapshot() })
    }

    /// The address that clients connect to, as `host:port`, or nil if the port is not open.
    public var address: String? {
        guard let port = state.withLock({ $0.listener })?.localAddress?.port else { return nil }
        return PeerAddress(host: host, port: UInt16(port)).description
    }

    /// Opens the port and serves clients until a graceful shutdown or until the task is cancelled. You can call this method only once.
    ///
    /// During a graceful shutdown, commands that have already started get up to two seconds to finish. A command that is writing several
    /// keys at that point gets up to ten more seconds.
    /// - Throws: `.addressUnavailable`, with the underlying system error, if the port cannot be opened, or `.alreadyRunning` on a second
    ///   call.
    public func run() async throws {
        let hasRun = state.withLock { exchange(&$0.hasRun, with: true) }
        guard !hasRun else {
            throw PeerCacheError(.alreadyRunning, "RedisPort: run() was already called; create a new RedisPort to run again")
        }
        do {
            try await listen()
        } catch {
            let text = ": cannot listen on \(host), port \(port); use a free port and a local address"
            throw PeerCacheError(.addressUnavailable, SettingProblem(property: "RedisPort", text: text), underlying: error)
        }
        peer.logger.info("Redis port is open", metadata: ["peercache.address": "\(address ?? "")"])
        peer.monitor(redisPort: self) { [server] in server.counters }
        defer { peer.stopMonitoring(redisPort: self) }
        try? await gracefulShutdown()  // Also returns if the task is cancelled.
        await stop()
    }

    // MARK: Connections

    private func listen() async throws {
        let listener = try await ServerBootstrap(group: peer.eventLoopGroup)
            .serverChannelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    channel.closeOnExec()
                    try channel.pipeline.syncOperations.addHandler(AcceptPause())
                }
            }
            .serverChannelOption(.backlog, value: Self.backlog)
            .serverChannelOption(.socketOption(.so_reuseaddr), value: 1)
            .childChannelOption(.tcpOption(.tcp_nodelay), value: 1)
            .childChannelOption(.socketOption(.so_keepalive), value: 1)
            .childChannelOption(.allowRemoteHalfClosure, value: true)
            .childChannelOption(.maxMessagesPerRead, value: 1)
            .childChannelInitializer { [self] channel in
                channel.eventLoop.makeCompletedFuture {
                    channel.closeOnExec()
                    try channel.pipeline.syncOperations.addHandler(admit(channel))
                }
            }
            .listen(on: host, port: port).get()
        state.withLock { $0.listener = listener }
    }

    /// Registers a new connection and returns its handler. Beyond the connection limit, that handler only refuses the client.
    private func admit(_ channel: any Channel) -> any ChannelHandler & SendableMetatype {
        let count = server.connections.wrappingAdd(1, ordering: .relaxed).newValue
        let id = server.totalConnections.wrappingAdd(1, ordering: .relaxed).newValue
        state.withLock { $0.connections[ObjectIdentifier(channel)] = channel }
        let unregister: @Sendable () -> Void = { [self] in
            server.connections.wrappingSubtract(1, ordering: .relaxed)
            state.withLock { $0.connections[ObjectIdentifier(channel)] = nil }
        }
        guard count <= server.limits.connectionsMax else {
            server.connectionsRefused.wrappingAdd(1, ordering: .relaxed)
            channel.closeFuture.whenComplete { _ in unregister() }
            return RefusingHandler()
        }

        var address = ""
        if let remote = channel.remoteAddress, let ipAddress = remote.ipAddress {
            address = "\(ipAddress):\(remote.port ?? 0)"
        }
        let session = Session(id: Int64(id), address: address, isAuthenticated: !server.hasPassword)
        server.clients.withLock { $0[session.id] = session }
        channel.closeFuture.whenComplete { [server] _ in server.removeSession(Int64(id)) }
        // A closed connection counts towards the limit, and delays a stop, until its commands have run.
        return RedisHandler(server: server, tasks: tasks, session: session, onFinish: unregister)
    }

    private var connections: [any Channel] { state.withLock { Array($0.connections.values) } }

    private func stop() async {
        let listener = state.withLock { $0.listener.take() }
        try? await listener?.close()
        // Clients blocked in `BLPOP` notice that their session is gone and receive an error.
        server.clients.withLock { $0 = [:] }
        for connection in connections {
            connection.pipeline.fireUserInboundEventTriggered(ServerShutdownEvent())
        }

        let deadline = ClusterClock.monotonicNow + Self.drainTimeout
        while !connections.isEmpty, ClusterClock.monotonicNow < deadline, !Task.isCancelled {
            try? await ClusterClock.sleep(for: Self.drainPollInterval)
        }

        await server.commits.close()
        tasks.stop()
        for connection in connections {
            connection.close(promise: nil)
        }
    }
}
