import PeerCacheTestTraits
import Testing

@testable import PeerCache
@testable import PeerCacheTestSupport
@testable import PeerCacheTier

/// Tests the Redis tier while the application blocks the thread pool.
@Suite(.realTime, .timeLimit(.minutes(2))) struct TierBlockedPoolTests: TierFixture {
    let store = BreakableStore()
    let source = CountingSource()
    private let server = FakeRedisServer()

    private func withRedisPeers(_ url: String, _ body: ([CachePeer], [Cache<Int, String>]) async throws -> Void) async throws {
        try await withCluster(of: 2) {
            $0.tier = .redis(url, timeout: .seconds(10))
            $0.requestTimeout = .seconds(10)
        } _: { peers in
            let caches = peers.map { $0.cache("c", key: Int.self, value: String.self, options: .reloadable().with(nearFor: .zero)) }
            try await waitUntilFlushed(peers)
            try await body(peers, caches)
        }
    }

    @Test func writesAndInvalidationsReachRedis() async throws {
        try await server.run { url in
            try await withRedisPeers(url) { _, caches in
                try await BlockedThreadPool.run {
                    // One of the peers owns the key, and the other sends requests.
                    for cache in caches {
                        try await cache.set(1, "the session")
                        try #require(server.hasValue(containing: "session"))
                        await cache.invalidate(1)
                        try await eventually("the removal has reached the tier") { !server.hasValue(containing: "session") }
                    }
                }
            }
        }
    }

    @Test func missesWithoutALoaderAreReadFromRedis() async throws {
        try await server.run { url in
            try await withRedisPeers(url) { _, caches in try await caches[0].set(1, "the session") }
            try await withRedisPeers(url) { _, caches in
                try await BlockedThreadPool.run {
                    for cache in caches {
                        try await eventually("the value is found") { try await cache.get(1) == "the session" }
                        try await cache.expect(2, nil)
                    }
                }
            }
        }
    }

    @Test func tierReconnects() async throws {
        try await server.run { url in
            try await withRedisPeers(url) { peers, _ in
                let tier = try #require(peers[0].tier)
                try await BlockedThreadPool.run {
                    tier.markFailed("the test has broken the connection")
                    try await eventually("the tier is connected") { tier.isUp }
                }
            }
        }
    }
}
