@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport
import PeerCacheTestTraits
import PeerCacheTesting
import Testing

/// Tests writes whose required replica fails before it has confirmed them.
@Suite(.simulated, .timeLimit(.minutes(2))) struct LostReplicaTests {
    private func cache(_ peer: CachePeer) -> Cache<Int, String> {
        peer.cache("c", key: Int.self, value: String.self, options: .cacheOnly())
    }

    /// Returns a key that the first peer owns and the next peers replicate.
    private func key(of cache: Cache<Int, String>, on peers: [CachePeer]) throws -> Int {
        let wanted = peers.prefix(3).map(\.cluster.me)
        let key = (0..<10_000).first { key in
            let hash = cache.untyped.descriptor.hash(key.keyBytes)
            return Array(peers[0].cluster.routing.replicas(hash, copies: 3)) == wanted
        }
        return try #require(key)
    }

    @Test(arguments: [2, 5], [1, 300_000]) func writeCompletesUnderTheNextPlacement(peerCount: Int, byteCount: Int) async throws {
        try await withTestCluster(peerCount, configure: { $0.requestTimeout = .seconds(20) }) { cluster in
            let peers = cluster.peers
            let caches = peers.map(cache)
            try await cluster.settle()
            let key = try key(of: caches[0], on: peers)
            let hashed = caches[0].untyped.descriptor.key(key.keyBytes)

            let replicas = peers.prefix(3).dropFirst()
            for replica in replicas {
                try await cluster.pause(replica)
            }
            async let write: Void = caches[0].set(key, String(repeating: "v", count: byteCount))
            try await eventually("the owner stores the write") { caches[0].untyped.entries.storedValue(hashed) != nil }
            for replica in replicas {
                try await cluster.kill(replica)
            }
            try await write

            let storedCount = caches.dropFirst(3).count { $0.untyped.entries.storedValue(hashed) != nil }
            if peerCount > 2 {
                #expect(storedCount >= 1)
            }
        }
    }

    /// The owner and one replica are no majority of these clusters, so other members must answer in place of the paused replica.
    @Test(arguments: [4, 5], [(byteCount: 1, millisecondsMax: 50 as Int64), (300_000, 1_000)])
    func writeDoesNotWaitForOnePausedReplica(peerCount: Int, test: (byteCount: Int, millisecondsMax: Int64)) async throws {
        try await withTestCluster(peerCount) { cluster in
            let peers = cluster.peers
            let caches = peers.map(cache)
            try await cluster.settle()
            let key = try key(of: caches[0], on: peers)

            try await cluster.pause(peers[2])
            let start = ClusterClock.monotonicNow
            try await caches[0].set(key, String(repeating: "v", count: test.byteCount))
            #expect(ClusterClock.monotonicNow - start < .milliseconds(test.millisecondsMax), "simulated time")
        }
    }

    /// Renewals overtake a large value, so they do not show that it will arrive before a split.
    @Test func largeWriteWaitsForEveryHealthyReplica() async throws {
        try await withTestCluster(4) { cluster in
            let peers = cluster.peers
            let caches = peers.map(cache)
            try await cluster.settle()
            let key = try key(of: caches[0], on: peers)
            let hashed = caches[2].untyped.descriptor.key(key.keyBytes)

            try await cluster.pause(peers[2])
            let write = Task {
                try await caches[0].set(key, String(repeating: "v", count: 300_000))
                return caches[2].untyped.entries.storedValue(hashed) != nil
            }
            try await ClusterClock.sleep(for: .milliseconds(50))
            try await cluster.resume(peers[2])
            #expect(try await write.value, "the late replica has the value when the write returns")
        }
    }

    @Test func ownerInAMinorityDoesNotCompleteTheWriteAlone() async throws {
        try await withTestCluster(3, configure: { $0.requestTimeout = .seconds(60) }) { cluster in
            let peers = cluster.peers
            let caches = peers.map(cache)
            try await cluster.settle()
            let key = try key(of: caches[0], on: peers)

            try await cluster.pause(peers[1])
            try await cluster.pause(peers[2])
            try await expectError(.indeterminate) { try await caches[0].set(key, "v") }
        }
    }
}
