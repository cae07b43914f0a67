import PeerCacheCore
import PeerCacheTestTraits
import PeerCacheTesting
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport

/// Tests removals of many values on a peer that is cut off, has declared the majority dead, and has not resumed on its own.
@Suite(.simulated, .timeLimit(.minutes(2))) struct MinorityRemovalTests {
    /// Runs `body` with three peers, of which the last is cut off.
    private func withMinority(_ body: (TestCluster, [Cache<Int, String>]) async throws -> Void) async throws {
        try await withTestCluster(3) { cluster in
            let caches = cluster.peers.map { $0.cache("c", key: Int.self, value: String.self, options: .reloadable()) }
            try await cluster.settle()
            try setLinks(in: cluster, isBlocked: true)
            try await eventually("each side has declared the other dead") {
                cluster.peers.map(\.cluster.routing.placement.members.count) == [2, 2, 1]
            }
            try await body(cluster, caches)
        }
    }

    private func setLinks(in cluster: TestCluster, isBlocked: Bool) throws {
        for peer in cluster.peers.prefix(2) {
            try cluster.peers[2].setLink(to: peer, isBlocked: isBlocked)
        }
    }

    @Test(arguments: [false, true]) func invalidationReachesAMajorityWhoseClockIsAhead(isByTag: Bool) async throws {
        try await withMinority { cluster, caches in
            for peer in cluster.peers.prefix(2) {
                _ = peer.cluster.clock.nextReading(above: ClockReading(at: peer.cluster.time + .seconds(2)))
            }
            try await caches[0].set(1, "old", tags: ["red"])
            if isByTag {
                await caches[2].invalidate(tagged: "red")
            } else {
                await caches[2].invalidateAll()
            }
            try await ClusterClock.sleep(for: .milliseconds(500))

            try setLinks(in: cluster, isBlocked: false)
            try await cluster.settle()
            try await eventually("no removal is pending") { cluster.peers[2].engine.pendingRemovals.isIdle }
            for cache in caches {
                #expect(try await cache.get(1) == nil)
            }
        }
    }

    @Test func minorityDoesNotRepeatAQueuedClear() async throws {
        try await withMinority { cluster, caches in
            let store = cluster.peers[2].engine.store
            await caches[2].invalidateAll()
            let watermark = store.clearWatermark(caches[2].untyped.index)
            try await ClusterClock.sleep(for: .seconds(1))
            #expect(store.clearWatermark(caches[2].untyped.index) == watermark)
        }
    }

    @Test func onlyTheMajorityConfirmsRemoveAll() async throws {
        try await withMinority { _, caches in
            try await expectError(.indeterminate) { try await caches[2].removeAll() }
            try await expectError(.indeterminate) { try await caches[2].removeAll(tagged: "red") }
            try await caches[0].removeAll()
            try await caches[0].removeAll(tagged: "red")
        }
    }
}
