import PeerCacheCore
import PeerCacheTestTraits
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport

/// Tests reads of a crashed owner's keys while its successors' takeovers are delayed.
@Suite(.simulated, .timeLimit(.minutes(2))) struct FailoverReadTests {
    private let rows = Rows()

    /// Runs `body` with the caches of both survivors, and a cached key of the crashed peer. One of the survivors is its new owner.
    private func duringFailover(
        preset: CacheOptions = .reloadable(),
        _ body: (_ caches: [Cache<Int, String>], _ key: Int) async throws -> Void
    ) async throws {
        let options = preset.with(nearFor: .zero)
        var caches: [Cache<Int, String>] = []
        var key = 0

        func fill(_ peers: [CachePeer]) async throws {
            caches = peers.map { peer in
                peer.cache("rows", key: Int.self, value: String.self, options: options) { [rows] id in rows.query(id) }
            }
            let descriptor = caches[2].untyped.descriptor
            let ownedKey = (0..<1_000).first { peers[2].cluster.routing.isOwned(descriptor.hash($0.keyBytes)) }
            key = try #require(ownedKey)
            rows.set(key, "loaded")
            try await caches[2].set(key, "cached")
        }
        try await WaitingTakeover.run(prepare: fill) { _ in
            try await body(Array(caches.prefix(2)), key)
        }
    }

    @Test(arguments: [2, 3]) func promotedReplicaServesHits(copies: Int) async throws {
        try await duringFailover(preset: .reloadable().with(copies: copies)) { caches, key in
            for cache in caches {
                try await cache.expect(key, "cached")
                #expect(try await cache.getMany([key]) == [key: "cached"])
            }
            #expect(rows.queries == 0)
        }
    }

    @Test func getIfPresentUsesThePromotedReplica() async throws {
        try await duringFailover { caches, key in
            let value = try await caches[0].getIfPresent(key)
            #expect(value == "cached")
        }
    }

    @Test func promotionDoesNotExtendTheTimeThatAReplicaServes() async throws {
        try await duringFailover { caches, key in
            try await ClusterClock.sleep(for: .seconds(5))
            for cache in caches {
                try await cache.expect(key, "loaded")
            }
        }
    }

    @Test(arguments: 0...1) func everyPeerSeesAQueuedInvalidation(caller: Int) async throws {
        try await duringFailover { caches, key in
            await caches[caller].invalidate(key)
            for cache in caches {
                try await cache.expect(key, "loaded")
            }
        }
    }

    @Test func promotedReplicaIsNotReadIfAnotherCouldHaveAcknowledgedAWrite() async throws {
        try await duringFailover(preset: .cacheOnly()) { caches, key in
            for cache in caches {
                try await cache.expect(key, "loaded")
            }
        }
    }
}
