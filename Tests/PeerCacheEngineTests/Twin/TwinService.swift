import PeerCacheCore
import PeerCacheTesting
import PeerCacheTransport

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport

/// Instances of a service that read a ``TwinDatabase`` through a cache.
struct TwinService: Sendable {
    typealias Row = TwinDatabase.Row

    enum Loader: CaseIterable {
        case single
        case batch
        case derived
    }

    enum Call: CaseIterable {
        case get
        case getMany
        case getOrLoad
    }

    /// How the release of instance 0 differs from that of the others.
    enum Canary {
        case none
        case newVersion
        case newCodec
    }

    let database: TwinDatabase
    let canary: Canary
    /// The caches that the instances read.
    let caches: [Cache<Int, Row>]
    /// The caches that the instances invalidate. They differ from ``caches`` if those are derived.
    let sources: [Cache<Int, Row>]
    private let loader: Loader

    init(
        _ peers: [CachePeer],
        database: TwinDatabase,
        loader: Loader = .single,
        options: CacheOptions = .reloadable(),
        canary: Canary = .none
    ) {
        self.database = database
        self.canary = canary
        self.loader = loader
        func release(of instance: Int) -> (options: CacheOptions, codec: ValueCodec<Row>) {
            var options = options
            if instance == 0, canary == .newVersion {
                options.version = 2
            }
            return (options, instance == 0 && canary == .newCodec ? .messagePack : .json)
        }
        let sources = peers.enumerated().map { instance, peer in
            let (options, codec) = release(of: instance)
            guard loader == .batch else {
                return peer.cache("rows", key: Int.self, value: Row.self, codec: codec, options: options) {
                    try await database.row($0, on: instance)
                }
            }
            return peer.cache("rows", key: Int.self, value: Row.self, codec: codec, options: options, batch: 500) { keys in
                try await database.rows(keys, on: instance).mapValues { Loaded($0) }
            }
        }
        self.sources = sources
        caches = sources.enumerated().map { instance, source in
            guard loader == .derived else { return source }
            var (derived, codec) = release(of: instance)
            derived = derived.applied(to: .reloadable()).with(copies: derived.copies, dependsOn: [source])
            return peers[instance].cache("derived", key: Int.self, value: Row.self, codec: codec, options: derived) {
                try await source.get($0)
            }
        }
    }

    func haveSameRelease(_ first: Int, _ second: Int) -> Bool {
        canary == .none || (first == 0) == (second == 0)
    }

    /// Lets the owners see how long each instance's loads usually take.
    func warmUp() async throws {
        for (instance, cache) in caches.enumerated() {
            let first = 1_000_000 * (instance + 1)
            let rows = (caches + sources).flatMap { Self.keys(ownedIn: $0, from: first, count: 2) }
            _ = try await cache.getMany(rows)
        }
        database.takeQueries()
    }

    func keys(ownedBy instance: Int, count: Int) -> [Int] {
        Self.keys(ownedIn: caches[instance], from: 0, count: count)
    }

    private static func keys(ownedIn cache: Cache<Int, Row>, from first: Int, count: Int) -> [Int] {
        let untyped = cache.untyped
        let owned = (first...).lazy.filter { untyped.cluster.routing.isOwned(untyped.descriptor.hash($0.keyBytes)) }
        return Array(owned.prefix(count))
    }

    /// Only `getMany` reads more than the first key.
    func read(_ keys: [Int], with call: Call, on instance: Int) async throws -> [Int: Row] {
        let key = keys[0]
        var rows: [Int: Row] = [:]
        switch call {
        case .get:
            rows[key] = try await caches[instance].get(key)
        case .getMany:
            rows = try await caches[instance].getMany(keys)
        case .getOrLoad where loader == .derived:
            rows[key] = try await caches[instance].getOrLoad(key) { try await sources[instance].get(key) }
        case .getOrLoad:
            rows[key] = try await caches[instance].getOrLoad(key) { try await database.row(key, on: instance) }
        }
        return rows
    }
}
