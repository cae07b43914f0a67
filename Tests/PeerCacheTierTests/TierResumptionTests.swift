import PeerCacheCore
import PeerCacheTestTraits
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport
@testable import PeerCacheTier

/// A minority that resumes learns from the tier which of its cache-only values the majority has changed.
@Suite(.simulated, .timeLimit(.minutes(2))) struct TierResumptionTests: TierFixture {
    let store = BreakableStore()
    let source = CountingSource()

    /// Runs `body` with two peers that have stored the keys 1 to 3, and have then lost contact. The minority has not resumed yet.
    private func withPartition(
        _ body: (_ majority: Cache<Int, String>, _ minority: Cache<Int, String>, _ minorityPeer: CachePeer) async throws -> Void
    ) async throws {
        try await withPeers(2, options: .cacheOnly(), hasLoader: false) { peers, caches in
            for key in 1...3 {
                try await caches[0].set(key, "old")
            }
            // A takeover sends recent writes to the tier again.
            try await ClusterClock.sleep(for: .seconds(15))
            let majority = peers[0].cluster.me < peers[1].cluster.me ? 0 : 1
            let minority = 1 - majority
            try peers[0].setLink(to: peers[1], isBlocked: true)
            try await waitUntilResumed([peers[majority]])
            try await body(caches[majority], caches[minority], peers[minority])
        }
    }

    @Test func minorityReadsTheChangesOfTheMajority() async throws {
        try await withPartition { majority, minority, peer in
            try await majority.remove(1)
            try await majority.set(2, "new")
            try await waitUntilResumed([peer])
            try await minority.expect(1, nil)
            try await minority.expect(2, "new")
            try await minority.expect(3, "old")
        }
    }

    @Test func minorityFollowsRemoveAll() async throws {
        try await withPartition { majority, minority, peer in
            try await majority.removeAll()
            try await waitUntilResumed([peer])
            try await minority.expect(1, nil)
        }
    }

    @Test func minorityKeepsAValueThatTheTierHasEvicted() async throws {
        try await withPartition { _, minority, peer in
            let tier = try #require(minority.untyped.owner.backingStore as? CacheTier)
            let key = 1
            store.drop(tier.keyFormat.entry(key.keyBytes))
            try await waitUntilResumed([peer])
            try await minority.expect(key, "old")
        }
    }

    @Test func newcomerReceivesNoUncheckedValues() async throws {
        try await withPeers(2, options: .cacheOnly(), hasLoader: false) { peers, caches in
            try await caches[0].set(1, "old")
            let sorted = peers.sorted { $0.cluster.me < $1.cluster.me }
            let majority = sorted[0]
            let minority = sorted[1]
            store.setMode(.fails)
            try majority.setLink(to: minority, isBlocked: true)
            try await waitUntilResumed([minority])

            let address = try #require(minority.address)
            let configuration = testConfiguration(seeds: [address]) { $0.tier = .store(store) }
            try await withRunningPeer(configuration) { newcomer in
                try majority.setLink(to: newcomer, isBlocked: true)
                let cache = newcomer.cache("c", key: Int.self, value: String.self, options: .cacheOnly())
                try await waitUntilResumed([minority, newcomer])
                #expect(newcomer.engine.store.usage(of: cache.untyped.index).entries == 0)
                try await expectError(.peerUnreachable) { _ = try await cache.get(1) }
            }
        }
    }

    @Test func readsThrowUntilTheTierHasAnswered() async throws {
        try await withPartition { majority, minority, peer in
            try await majority.remove(1)
            store.setMode(.fails)
            try await waitUntilResumed([peer])
            try await expectError(.peerUnreachable) { _ = try await minority.get(1) }
            try await expectError(.peerUnreachable) { _ = try await minority.touch(1) }

            store.setMode(.works)
            try await eventually("the tier is connected", seconds: 60) { peer.tier?.isUp == true }
            try await ClusterClock.sleep(for: .seconds(1))
            try await minority.expect(1, nil)
            try await minority.expect(3, "old")
        }
    }

    /// An overflow of the queue, or another region's invalidation of a bucket, clears only the tier.
    @Test(arguments: [false, true]) func minorityKeepsItsValuesAfterAClearOfOnlyTheTier(isOwnClear: Bool) async throws {
        try await withPeers(2, options: .cacheOnly(), hasLoader: false) { peers, caches in
            let majority = peers[0].cluster.me < peers[1].cluster.me ? 0 : 1
            let minority = 1 - majority
            func clearTier(from index: Int) async {
                let stamp = peers[index].cluster.makeStamp(above: .zero)
                await caches[index].untyped.bulkRemover.clearBackingStore(upTo: stamp)
            }
            try await caches[0].set(1, "kept")
            try await ClusterClock.sleep(for: .seconds(1))
            if !isOwnClear {
                await clearTier(from: majority)
            }
            try peers[0].setLink(to: peers[1], isBlocked: true)
            try await waitUntilResumed([peers[majority]])
            if isOwnClear {
                await clearTier(from: minority)
            }
            try await waitUntilResumed([peers[minority]])
            try await caches[minority].expect(1, "kept")
        }
    }
}
