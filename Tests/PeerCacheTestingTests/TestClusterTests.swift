import PeerCache
import PeerCacheTesting
import Testing
@testable import PeerCacheTestSupport
import PeerCacheTestTraits

/// Tests `withTestCluster` the way an application's tests would use it.
@Suite(.realTime, .timeLimit(.minutes(3))) struct TestClusterTests {
    /// Registers a cache whose `set` returns once two replicas have the value.
    @Sendable private static func cache(_ peer: CachePeer) -> Cache<Int, String> {
        peer.cache("c", key: Int.self, value: String.self, options: .cacheOnly(ttl: .seconds(600)))
    }

    private func withCluster(of count: Int, _ body: (TestCluster) async throws -> Void) async throws {
        try await withTestCluster(count, prepare: { _ = Self.cache($0) }, body)
    }

    private func caches(_ cluster: TestCluster) -> [Cache<Int, String>] {
        cluster.peers.map(Self.cache)
    }

    private func expect(_ caches: [Cache<Int, String>], _ keys: Range<Int>, _ value: String?) async throws {
        for cache in caches {
            for key in keys {
                try await cache.expect(key, value)
            }
        }
    }

    @Test func peersShareValuesAndTime() async throws {
        try await withCluster(of: 3) { cluster in
            #expect(cluster.peers.allSatisfy { $0.readiness.isReady })
            #expect(cluster.peers.allSatisfy { $0.snapshot().memberCount == 3 })
            let caches = caches(cluster)
            for key in 0..<20 {
                try await caches[key % 3].set(key, "v")
            }
            try await expect(caches, 0..<20, "v")
            cluster.clock.advance(by: .seconds(600))
            try await expect(caches, 0..<20, nil)
            try await caches[0].set(1, "new")
            try await expect(caches, 1..<2, "new")
        }
    }

    @Test func valuesSurviveJoinStopAndKill() async throws {
        try await withCluster(of: 2) { cluster in
            for key in 0..<50 {
                try await caches(cluster)[0].set(key, "v")
            }
            let third = try await cluster.join()
            try #require(cluster.peers.count == 3)
            #expect(cluster.peers[2] === third)
            try await expect(caches(cluster), 0..<50, "v")
            // A peer hands off its values when it stops, because it might be the only peer that has them.
            let first = cluster.peers[0]
            try await cluster.stop(first)
            #expect(cluster.peers.count == 2)
            try await expect(caches(cluster), 0..<50, "v")
            // The remaining peer has replicas of all values.
            try await cluster.kill(third)
            try await expect(caches(cluster), 0..<50, "v")
            await #expect(throws: TestClusterError.self) { try await cluster.kill(third) }
            await #expect(throws: TestClusterError.self) { try await cluster.pause(first) }
        }
    }

    @Test func partitionedClusterHeals() async throws {
        try await withCluster(of: 3) { cluster in
            let caches = caches(cluster)
            try await expect(caches, 0..<10, nil)
            try await cluster.divide([cluster.peers[0]])
            #expect(cluster.peers.map { $0.snapshot().memberCount } == [1, 2, 2])
            #expect(cluster.peers.map(\.readiness.isReady) == [false, true, true])
            await #expect(throws: PeerCacheError.self) { try await caches[0].set(0, "one") }
            try await expect(Array(caches[1...]), 0..<10, nil)
            for key in 0..<10 {
                try await caches[1].set(key, "two")
            }
            try await expect([caches[2]], 0..<10, "two")
            try await cluster.heal()
            #expect(cluster.peers.map { $0.snapshot().memberCount } == [3, 3, 3])
            try await expect(caches, 0..<10, "two")
        }
    }

    @Test func aPausedPeerIsReplacedAndComesBack() async throws {
        try await withCluster(of: 3) { cluster in
            let caches = caches(cluster)
            for key in 0..<20 {
                try await caches[0].set(key, "v")
            }
            let paused = cluster.peers[2]
            try await cluster.pause(paused)
            // No read may miss while the cluster detects the pause.
            while cluster.peers[0].snapshot().memberCount > 2 {
                try await expect(Array(caches[..<2]), 0..<20, "v")
            }
            try await expect(Array(caches[..<2]), 0..<20, "v")
            for key in 0..<20 {
                try await caches[0].set(key, "w")
            }
            try await cluster.resume(paused)
            try await expect(caches, 0..<20, "w")
        }
    }

    @Test func invalidArgumentsAndBodyErrorsAreThrown() async throws {
        await #expect(throws: TestClusterError.self) { try await withTestCluster(0) { _ in } }
        await #expect(throws: PeerCacheError.self) { try await withTestCluster(1, configure: { $0.memory = .bytes(1) }) { _ in } }
        struct BodyError: Error {}
        await #expect(throws: BodyError.self) { try await withTestCluster(1) { _ in throw BodyError() } }
    }
}
