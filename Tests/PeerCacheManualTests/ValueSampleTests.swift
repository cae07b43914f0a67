import PeerCache
import PeerCacheCore
import PeerCacheTestTraits
import PeerCacheTesting
import Testing

@testable import PeerCacheTestSupport

/// Runs the samples in `values.md`, and the deploy that adds a `ttl` in `loaders.md`.
@Suite(.realTime) struct ValueSampleTests {
    private struct Product: Codable, Equatable, Sendable {
        var name = "Lamp"
    }

    private struct Database {
        func product(_ id: Int) async throws -> Product? { Product() }
    }

    private let database = Database()
    private let process: CacheProcess

    init() throws {
        process = try CacheProcess(cluster: "shop")
    }

    @Test func cacheWithAVersionLoadsItsValues() async throws {
        var options = CacheOptions.reloadable(ttl: .minutes(5))
        options.version = 2  // Product has a new field.
        let products = process.peer.cache("products", key: Int.self, value: Product.self, options: options) { id in
            try await database.product(id)
        }

        #expect(try await products.get(7) == Product())
    }

    @Test func messagePackStoresAProduct() async throws {
        let options = CacheOptions.reloadable(ttl: .minutes(5))
        let products = process.peer.cache("products", key: Int.self, value: Product.self, codec: .messagePack, options: options) { id in
            try await database.product(id)
        }

        #expect(try await products.get(7) == Product())
        #expect(try await products.getIfPresent(7) == Product())
    }

    @Test func shorterTTLReachesCachedValuesWithOrWithoutANewVersion() async throws {
        let isNewRelease = Lock(false)
        let price = Lock(1)
        let register = { @Sendable (peer: CachePeer) in
            let isNew = isNewRelease.withLock { $0 }
            let options = CacheOptions.reloadable(ttl: isNew ? .minutes(5) : .hours(24))
            var versioned = options
            versioned.version = isNew ? 2 : nil
            return (
                plain: peer.cache("plain", key: Int.self, value: Int.self, options: options) { _ in price.withLock { $0 } },
                versioned: peer.cache("versioned", key: Int.self, value: Int.self, options: versioned) { _ in price.withLock { $0 } }
            )
        }
        try await withTestCluster(1, prepare: { _ = register($0) }) { cluster in
            let oldPeer = cluster.peers[0]
            let old = register(oldPeer)
            #expect(try await old.plain.get(7) == 1)
            #expect(try await old.versioned.get(7) == 1)

            isNewRelease.withLock { $0 = true }
            let new = register(try await cluster.join())
            try await cluster.stop(oldPeer)
            price.withLock { $0 = 2 }
            cluster.clock.advance(by: .hours(1))

            #expect(try await new.versioned.get(7) == 2)
            try await eventually("the cache is emptied") { try await new.plain.get(7) == 2 }
        }
    }
}
