import PeerCacheCore
import PeerCacheTestTraits
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport
@testable import PeerCacheTier

/// After a failover, the tier's address may take a while to lead to the new primary. Cache-only writes wait for it, but only so long.
@Suite(.simulated, .timeLimit(.minutes(2))) struct TierSwitchTests: TierFixture {
    let store = BreakableStore()
    let source = CountingSource()

    /// Runs `body` when the peers have found that their server is a replica, and cannot connect to the new primary yet.
    private func duringSwitch(of count: Int, _ body: ([CachePeer], [Cache<Int, String>]) async throws -> Void) async throws {
        try await withPeers(count, options: .cacheOnly(), hasLoader: false) { peers, caches in
            store.save()
            store.restart(as: "second")
            store.setMode(.fails)
            for peer in peers {
                peer.tier?.markFailed("READONLY", isServerChange: true)
            }
            try await body(peers, caches)
        }
    }

    @Test(arguments: [1, 2]) func writesWaitForTheNewPrimary(peerCount: Int) async throws {
        let keys = 0..<8
        try await duringSwitch(of: peerCount) { _, caches in
            let cache = caches[0]
            try await withThrowingTaskGroup(of: Void.self) { group in
                for key in keys {
                    group.addTask { try await cache.set(key, "kept") }
                }
                try await ClusterClock.sleep(for: .seconds(1))
                store.setMode(.works)
                try await group.waitForAll()
            }
        }
        try await withPeers(1, options: .cacheOnly(), hasLoader: false) { _, caches in
            for key in keys {
                try await caches[0].expect(key, "kept")
            }
        }
    }

    @Test func confirmedInvalidationWaitsForTheNewPrimary() async throws {
        try await duringSwitch(of: 1) { _, caches in
            let cache = caches[0]
            async let invalidation: Void = cache.invalidateConfirmed(1)
            try await ClusterClock.sleep(for: .milliseconds(500))
            store.setMode(.works)
            try await invalidation
        }
    }

    @Test func switchBecomesAnOutageIfNoPrimaryAppears() async throws {
        try await duringSwitch(of: 1) { peers, caches in
            try await expectError(.indeterminate) { try await caches[0].set(1, "unsent") }
            try await eventually("the outage has begun") { peers[0].tier?.state.withLock(\.link.isUnavailable) == true }
        }
    }

    @Test func secondChangeSoonAfterASwitchIsAnOutage() async throws {
        try await duringSwitch(of: 1) { peers, _ in
            let tier = try #require(peers[0].tier)
            store.setMode(.works)
            try await eventually("the peer has reconnected") { tier.isUp }
            tier.markFailed("READONLY", isServerChange: true)
            let isUnavailable = tier.state.withLock(\.link.isUnavailable)
            #expect(isUnavailable)
        }
    }

    @Test func stoppingTheTierReleasesWaitingWrites() async throws {
        try await duringSwitch(of: 1) { peers, caches in
            let cache = caches[0]
            async let error = expectError(.indeterminate) { try await cache.set(1, "unsent") }
            try await ClusterClock.sleep(for: .milliseconds(300))
            let tier = try #require(peers[0].tier)
            tier.stop()
            let isUnavailable = tier.state.withLock(\.link.isUnavailable)
            #expect(isUnavailable)
            _ = try await error
        }
    }
}
