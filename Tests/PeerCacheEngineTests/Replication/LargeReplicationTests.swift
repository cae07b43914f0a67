import PeerCacheTestTraits
import PeerCacheTesting
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport

@Suite(.simulated, .timeLimit(.minutes(2))) struct LargeReplicationTests {
    private static func carts(_ peer: CachePeer) -> Cache<Int, [UInt8]> {
        peer.cache("carts", key: Int.self, value: [UInt8].self, options: .cacheOnly().with(nearFor: .zero))
    }

    /// Otherwise two writes could leave both replicas stale, and the slot would start empty after a crash of its owner.
    @Test func slowerReplicaIsNotMarkedStale() async throws {
        try await withTestCluster(3, prepare: { _ = Self.carts($0) }) { cluster in
            let owner = cluster.peers[0]
            let slower = cluster.peers[1]
            let carts = Self.carts(owner)
            let routing = owner.cluster.table.routing
            let ownedKeys = (0..<100).filter { routing.isOwned(carts.untyped.descriptor.hash($0.keyBytes)) }
            let key = try #require(ownedKeys.first)

            try await cluster.pause(slower)
            try await carts.set(key, [UInt8](repeating: 1, count: WireLimits.chunkBytes + 1))
            #expect(carts.untyped.owner.replicator.counts.dirty == 0)

            // The journal must keep the write until the slower replica has it.
            try await ClusterClock.sleep(for: .milliseconds(300))
            #expect(carts.untyped.owner.writes.journal.count == 1)

            try await cluster.resume(slower)
            try await eventually("the write is replicated") { carts.untyped.owner.writes.journal.count == 0 }
            #expect(slower.snapshot().caches["carts"]?.entries == 1)
        }
    }

    /// A connection sends two of these values at a time, and queues only two more unless their callers are waiting.
    @Test func burstOfWritesReachesAllReplicas() async throws {
        let configure: @Sendable (inout CachePeerConfiguration) -> Void = { $0.limits.valueBytesMax = 2 * WireLimits.chunkBytes }
        try await withTestCluster(3, configure: configure, prepare: { _ = Self.carts($0) }) { cluster in
            let carts = Self.carts(cluster.peers[0])
            let routing = cluster.peers[0].cluster.table.routing
            let ownedKeys = (0..<200).filter { routing.isOwned(carts.untyped.descriptor.hash($0.keyBytes)) }
            let value = [UInt8](repeating: 1, count: WireLimits.chunkBytes * 3 / 2)

            try await withThrowingTaskGroup(of: Void.self) { group in
                for key in ownedKeys.prefix(12) {
                    group.addTask { try await carts.set(key, value) }
                }
                try await group.waitForAll()
            }
            #expect(carts.untyped.owner.replicator.counts.dirty == 0)
            #expect(carts.untyped.owner.replicator.awaitedLargeBytes.withLock { $0 } == 0)
            for peer in cluster.peers {
                try await eventually("the peer has every value") { peer.snapshot().caches["carts"]?.entries == 12 }
            }
        }
    }
}
