import PeerCacheCore
import PeerCacheEngine
import PeerCacheTestTraits
import PeerCacheTesting
import Testing

@testable import PeerCache

/// Tests a strict cache whose name some peers know with other `copies`, `readFrom` or `ackedBy`.
@Suite(.simulated, .timeLimit(.minutes(5))) struct ChangedOptionsTests {
    private static let keys = Array(0..<40)
    private static let fast = CacheOptions(copies: 3, ackedBy: 2, nearFor: .zero)

    private static func grants(_ peer: CachePeer, _ options: CacheOptions = .strict) -> Cache<Int, String> {
        peer.cache("grants", key: Int.self, value: String.self, options: options)
    }

    private func withPeers(_ count: Int, _ body: (TestCluster) async throws -> Void) async throws {
        try await withTestCluster(
            count,
            configure: {
                $0.minimumPeers = 2
                $0.strictResetAfter = .seconds(3_600)
            },
            body
        )
    }

    /// Also waits for the messages that announce new caches.
    private func settle(_ cluster: TestCluster) async throws {
        try await ClusterClock.sleep(for: .milliseconds(100))
        try await cluster.settle()
    }

    private func expectUnavailable(_ cache: Cache<Int, String>) async {
        let readError = await #expect(throws: PeerCacheError.self) { try await cache.get(1) }
        let writeError = await #expect(throws: PeerCacheError.self) { try await cache.set(1, "refused") }
        #expect(readError?.code == .quorumUnavailable)
        #expect(writeError?.code == .quorumUnavailable)
    }

    private func expectEmptyAndWorking(_ cluster: TestCluster) async throws {
        let caches = cluster.peers.map { Self.grants($0) }
        for key in Self.keys {
            let before = try await caches[0].get(key)
            try await caches[0].set(key, "new")
            let after = try await caches[1].get(key)
            #expect(before == nil)
            #expect(after == "new")
        }
    }

    @Test(arguments: [CacheOptions(copies: 3, ackedBy: 2), CacheOptions(copies: 2, readFrom: 2, ackedBy: 2)])
    func rollingDeployEndsInAWorkingCache(oldOptions: CacheOptions) async throws {
        try await withPeers(2) { cluster in
            let oldPeers = cluster.peers
            let oldCaches = oldPeers.map { Self.grants($0, oldOptions) }
            try await settle(cluster)
            for key in Self.keys {
                try await oldCaches[0].set(key, "old")
            }

            for oldPeer in oldPeers {
                let cache = Self.grants(try await cluster.join())
                try await settle(cluster)
                await expectUnavailable(cache)
                try await cluster.stop(oldPeer)
            }
            try await settle(cluster)
            try await expectEmptyAndWorking(cluster)
        }
    }

    /// With one copy, no strict voter learns of the removals that the other peer acknowledges.
    @Test func valueThatAPeerWithOtherOptionsRemovedDoesNotReturn() async throws {
        try await withPeers(2) { cluster in
            let caches = cluster.peers.map { Self.grants($0) }
            try await settle(cluster)
            for key in Self.keys {
                try await caches[0].set(key, "old")
            }

            let canary = try await cluster.join()
            let other = Self.grants(canary, CacheOptions(copies: 1))
            try await settle(cluster)
            for key in Self.keys {
                // The keys that strict peers own cannot be removed in this way.
                try? await other.remove(key)
            }
            await expectUnavailable(caches[0])

            try await cluster.kill(canary)
            try await settle(cluster)
            try await expectEmptyAndWorking(cluster)
        }
    }

    @Test func hostSuspendsTheCacheUntilItRegistersIt() async throws {
        try await withPeers(4) { cluster in
            let peers = cluster.peers
            let old = Self.grants(peers[3], Self.fast)
            try await settle(cluster)
            try await old.set(1, "old")
            try await cluster.stop(peers[3])

            let caches = peers.prefix(2).map { Self.grants($0) }
            try await settle(cluster)
            await expectUnavailable(caches[0])

            _ = Self.grants(peers[2])
            try await settle(cluster)
            try await expectEmptyAndWorking(cluster)
        }
    }

    @Test func suspendedCacheLoadsEveryRead() async throws {
        try await withPeers(3) { cluster in
            let row = Lock("old")
            let caches = cluster.peers.prefix(2).map { peer in
                peer.cache("grants", key: Int.self, value: String.self, options: .strict) { _ in row.withLock { $0 } }
            }
            _ = Self.grants(cluster.peers[2], Self.fast)
            try await settle(cluster)

            let before = try await caches[0].get(1)
            row.withLock { $0 = "new" }
            let after = try await caches[0].get(1)
            #expect(before == "old")
            #expect(after == "new")
        }
    }
}
