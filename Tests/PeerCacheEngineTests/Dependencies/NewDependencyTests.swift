import PeerCacheCore
import PeerCacheTestTraits
import PeerCacheTesting
import PeerCacheTransport
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport

/// Tests what a peer removes when it learns of a dependency after it has changed the input.
@Suite(.simulated, .timeLimit(.minutes(3))) struct NewDependencyTests {
    /// A chain of caches in which only `summaries` and `pages` follow the build. `digests` is built from a cache that does.
    private struct Shop {
        static let keys = 0..<20

        let products: Cache<Int, String>
        let derived: [Cache<Int, String>]

        init(_ peer: CachePeer, rows: Rows, builds: Rows) {
            func cache(_ name: String, from input: Cache<Int, String>, version: CacheOptions.Version? = nil) -> Cache<Int, String> {
                peer.cache(name, key: Int.self, value: String.self, options: .reloadable().with(version: version, dependsOn: [input])) {
                    id in
                    _ = builds.query(id)
                    return try await input.get(id) ?? "none"
                }
            }
            products = peer.cache("products", key: Int.self, value: String.self) { rows[$0] ?? "old" }
            let prices = cache("prices", from: products)
            let summaries = cache("summaries", from: products, version: .build)
            derived = [prices, summaries, cache("pages", from: prices, version: .build), cache("digests", from: summaries)]
        }

        func readAll() async throws {
            for cache in derived {
                _ = try await cache.getMany(Self.keys)
            }
        }
    }

    @Test(arguments: [CachePeerConfiguration.Role.observer, .peer])
    func anotherBuildLeavesTheDerivedValuesOfThisOne(role: CachePeerConfiguration.Role) async throws {
        let rows = Rows()
        let builds = Rows()
        try await withTestCluster(2, configure: { $0 = testConfiguration() }) { cluster in
            let shops = cluster.peers.map { Shop($0, rows: rows, builds: builds) }
            try await cluster.settle()
            await shops[0].products.invalidate(1_000)
            try await ClusterClock.sleep(for: .seconds(1))
            try await shops[1].readAll()
            let buildCount = builds.queries

            for _ in 0..<2 {
                let configuration = testConfiguration(seeds: cluster.peers.compactMap(\.address)) {
                    $0.release = "other"
                    $0.role = role
                }
                let other = try CachePeer(configuration: configuration)
                let shop = Shop(other, rows: rows, builds: builds)
                try await withGracefulShutdown(other) {
                    try await eventually("the other build is ready") { other.readiness.isReady }
                    try await shop.products.expect(1, "old")
                    try await ClusterClock.sleep(for: .seconds(1))
                }
                try await ClusterClock.sleep(for: .seconds(10))
                try await shops[1].readAll()
                #expect(builds.queries == buildCount)
            }
        }
    }

    /// Peer 1 has built its values while its announcements had not reached peer 0, which has changed the input meanwhile.
    @Test func valuesThatMayHaveMissedAChangeAreRemovedAtEveryLevel() async throws {
        try await withTestCluster(2) { cluster in
            let rows = Rows()
            let shops = cluster.peers.map { Shop($0, rows: rows, builds: Rows()) }
            try await cluster.settle()
            try await shops[1].readAll()
            let graph = cluster.peers[0].engine.dependencies
            let descriptors = shops[0].derived.map(\.untyped.descriptor)
            for descriptor in descriptors {
                graph.remove(descriptor)
            }
            rows.set(1, "new")
            await shops[0].products.invalidate(1)
            try await shops[1].derived[0].expect(1, "old")

            for descriptor in descriptors {
                graph.add(descriptor.name, dependsOn: graph.ownInputs(of: descriptor))
            }
            try await ClusterClock.sleep(for: .seconds(2))
            for cache in shops[1].derived {
                try await cache.expect(1, "new")
            }
        }
    }
}
