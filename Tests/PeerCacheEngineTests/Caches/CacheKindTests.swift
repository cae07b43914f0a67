import PeerCacheCore
import PeerCacheTestTraits
import PeerCacheTesting
import PeerCacheTransport
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport

/// Tests that a cache keeps the kind that its preset declares, on every peer.
@Suite(.simulated, .timeLimit(.minutes(3))) struct CacheKindTests {
    private static let padding = String(repeating: "x", count: 4_000)

    /// Peer 1 only hosts the caches.
    @Test(arguments: [false, true]) func cacheOnlyValuesStayProtectedAfterALoad(hasLoader: Bool) async throws {
        try await withTestCluster(2, configure: { $0.memory = .megabytes(16) }) { cluster in
            let peer = cluster.peers[0]
            var loader: (@Sendable (Int) async throws -> String?)?
            if hasLoader {
                loader = { _ in nil }
            }
            let carts = peer.cache("carts", key: Int.self, value: String.self, options: .cacheOnly(), loader: loader)
            var rowOptions = CacheOptions.reloadable(ttl: .hours(1))
            rowOptions.nearFor = .zero
            let rows = peer.cache("rows", key: Int.self, value: String.self, options: rowOptions) { _ in Self.padding }
            try await cluster.settle()
            for key in 0..<100 {
                try await carts.set(key, Self.padding)
            }
            for key in 100..<110 {
                _ = try await carts.getOrLoad(key) { "loaded" }
            }
            try await ClusterClock.sleep(for: .seconds(1))

            // Written values are always admitted, so they would displace the carts.
            for batch in 0..<100 {
                let keys = (batch * 100)..<(batch * 100 + 100)
                try await rows.setMany(Dictionary(uniqueKeysWithValues: keys.map { ($0, Self.padding) }))
                _ = try await rows.getMany(keys)
            }
            for peer in cluster.peers {
                #expect(peer.engine.caches["rows"]?.statistics.evictions ?? 0 > 0)
                #expect(peer.engine.caches["carts"]?.statistics.evictions == 0)
                #expect(peer.engine.replicator.cacheOnlyCaches.map(\.name) == ["carts"])
            }
        }
    }

    /// Peer 1 only hosts the caches.
    @Test func loadsAndWritesDoNotChangeTheKind() async throws {
        try await withTestCluster(2) { cluster in
            let peer = cluster.peers[0]
            let caches = [
                peer.cache("reloadable", key: Int.self, value: String.self, options: .reloadable(ttl: .hours(1))),
                peer.cache("cacheOnly", key: Int.self, value: String.self, options: .cacheOnly()),
                peer.cache("default", key: Int.self, value: String.self) { _ in nil },
            ]
            func kinds(on peer: CachePeer) -> [CacheKind?] {
                caches.map { peer.engine.caches[$0.name]?.descriptor.kind }
            }
            try await eventually("the caches are hosted") { !kinds(on: cluster.peers[1]).contains(nil) }
            for cache in caches {
                _ = try await cache.getOrLoad(1) { "loaded" }
                try await cache.set(2, "written")
            }
            try await ClusterClock.sleep(for: .seconds(1))
            #expect(cluster.peers.map(kinds) == Array(repeating: [.reloadable, .cacheOnly, .reloadable], count: 2))
        }
    }

    /// Peer 1 hosts the cache, and learns of it as reloadable first.
    @Test func hostProtectsACacheThatAReleaseHasMadeCacheOnly() async throws {
        try await withTestCluster(3, configure: { $0.memory = .megabytes(16) }) { cluster in
            let host = cluster.peers[1]
            _ = cluster.peers[2].cache("carts", key: Int.self, value: String.self, options: .reloadable())
            try await eventually("the old cache is hosted") { host.engine.caches["carts"]?.descriptor.kind == .reloadable }
            // A running request can keep the old cache in use.
            let replaced = host.engine.caches["carts"]
            defer { withExtendedLifetime(replaced) {} }
            try await cluster.kill(cluster.peers[2])
            let carts = cluster.peers[0].cache("carts", key: Int.self, value: String.self, options: .cacheOnly())
            let rows = cluster.peers[0].cache("rows", key: Int.self, value: String.self, options: .reloadable().with(nearFor: .zero))
            try await cluster.settle()
            for key in 0..<100 {
                try await carts.set(key, Self.padding)
            }

            for batch in 0..<100 {
                let keys = (batch * 100)..<(batch * 100 + 100)
                try await rows.setMany(Dictionary(uniqueKeysWithValues: keys.map { ($0, Self.padding) }))
                _ = try await rows.getMany(keys)
            }
            #expect(host.engine.caches["rows"]?.statistics.evictions ?? 0 > 0)
            #expect(host.engine.caches["carts"]?.statistics.usage.entries == 100)
        }
    }

    @Test func peerInDoubtDropsWrittenValuesOnlyIfTheyAreReloadable() async throws {
        try await withTestCluster(1) { cluster in
            let peer = cluster.peers[0]
            let reloadable = peer.cache("reloadable", key: Int.self, value: String.self, options: .reloadable(ttl: .hours(1)))
            let bestEffort = peer.cache("bestEffort", key: Int.self, value: String.self, options: .bestEffort())
            let counters = peer.cache("counters", key: Int.self, value: String.self, options: .cacheOnly()) { _ in nil }
            for cache in [reloadable, bestEffort, counters] {
                try await cache.set(1, "written")
            }
            _ = try await counters.getOrLoad(2) { "loaded" }

            peer.engine.replicator.reloadableValues.evict()
            try await reloadable.expect(1, nil)
            try await bestEffort.expect(1, "written")
            try await counters.expect(1, "written")
            try await counters.expect(2, nil)
        }
    }

    @Test func hostingPeerDropsTheSameValuesAsTheApplication() async throws {
        try await withTestCluster(2) { cluster in
            _ = cluster.peers[0].cache("seeded", key: Int.self, value: Int.self, options: .cacheOnly()) { $0 }
            _ = cluster.peers[0].cache("written", key: Int.self, value: Int.self, options: .cacheOnly())
            try await eventually("the caches are hosted") { cluster.peers[1].engine.caches["written"] != nil }
            for peer in cluster.peers {
                #expect(peer.engine.caches["seeded"]?.descriptor.dropScope == .loadedValues)
                #expect(peer.engine.caches["written"]?.descriptor.dropScope == nil)
            }
        }
    }
}
