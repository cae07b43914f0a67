import Logging
import PeerCache
import PeerCacheCore
import PeerCacheTestRuntime
import Testing

/// One instance of a ``ServiceCluster``. Tests call its caches only through ``start(_:)`` and ``run(_:)``, which enter its process.
struct ServiceInstance: Sendable {
    enum ReadMethod: CaseIterable {
        case get
        case getOrLoad
    }

    static let sessionsName = "sessions"
    static let rowOptions = CacheOptions.reloadable(ttl: .hours(1))

    let port: Int
    let process: SimulatedProcess
    let peer: CachePeer
    let rows: Cache<Int, Int>
    let sessions: SessionStore
    let visits: Cache<Int, Int>
    private let rowsWithoutLoader: Cache<Int, Int>
    private let database: ServiceDatabase

    /// Must be called in `process`.
    init(port: Int, role: CachePeerConfiguration.Role, seeds: [Int], process: SimulatedProcess, database: ServiceDatabase) throws {
        var configuration = CachePeerConfiguration(cluster: "service")
        configuration.bind.port = port
        configuration.role = role
        configuration.discovery = .peers(seeds.map { "127.0.0.1:\($0)" })
        configuration.memory = .megabytes(4)
        configuration.minimumPeers = 3
        configuration.eventLoopGroup = process.makeEventLoop()
        configuration.logger.logLevel = .critical
        self.port = port
        self.process = process
        self.database = database
        peer = try CachePeer(configuration: configuration)
        rows = peer.cache("rows", key: Int.self, value: Int.self, options: Self.rowOptions) { key in
            try await database.query(key, from: port)
        }
        rowsWithoutLoader = peer.cache("rows-without-loader", key: Int.self, value: Int.self, options: Self.rowOptions)
        sessions = SessionStore(peer, name: Self.sessionsName, options: .sessions(ttl: .hours(1)))
        visits = peer.cache("visits", key: Int.self, value: Int.self, options: .cacheOnly())
    }

    func start<Value: Sendable>(_ body: @escaping @Sendable (ServiceInstance) async throws -> Value) -> Task<Value, any Error> {
        Task(executorPreference: process) { try await body(self) }
    }

    func run<Value: Sendable>(_ body: @escaping @Sendable (ServiceInstance) async throws -> Value) async throws -> Value {
        try await start(body).value
    }

    func startRead(_ key: Int, with method: ReadMethod = .get, priority: TaskPriority? = nil) -> Task<Int?, any Error> {
        Task(executorPreference: process, priority: priority) {
            switch method {
            case .get:
                try await rows.get(key)
            case .getOrLoad:
                try await rowsWithoutLoader.getOrLoad(key) { try await database.query(key, from: port) }
            }
        }
    }

    /// Returns a key that this instance owns in the cache that `method` reads.
    func ownedKey(for method: ReadMethod = .get) async throws -> Int {
        let cache = method == .get ? rows : rowsWithoutLoader
        let key = try await run { _ -> Int? in
            for key in 0..<100 where try await cache.explain(key).owner == peer.id {
                return key
            }
            return nil
        }
        return try #require(key)
    }
}
