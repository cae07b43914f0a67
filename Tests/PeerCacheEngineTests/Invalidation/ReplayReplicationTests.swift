import PeerCacheTestTraits
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport

/// Tests that a journal replay in a cache-only cache ends only when no replica has the old value.
@Suite(.simulated, .timeLimit(.minutes(2))) struct ReplayReplicationTests {
    private static let id = 1

    private func carts(_ peer: CachePeer) -> Cache<Int, String> {
        peer.cache("carts", key: Int.self, value: String.self, options: .cacheOnly())
    }

    private func storedCount(_ peers: [CachePeer]) -> Int {
        let caches = peers.map { carts($0).untyped }
        return caches.compactMap { $0.entries.storedValue($0.descriptor.key(Self.id.keyBytes)) }.count
    }

    /// Stores a value on all peers, and returns its stamp.
    private func storeValue(on peers: [CachePeer]) async throws -> Stamp {
        let caches = peers.map { carts($0) }
        try await eventually("all peers are ready") { peers.allSatisfy { $0.readiness.isReady } }
        try await caches[0].set(Self.id, "old")
        try await eventually("the value is replicated") { storedCount(peers) == peers.count }
        let untyped = caches[0].untyped
        return untyped.entries.knownStamp(untyped.descriptor.key(Self.id.keyBytes))
    }

    private func replay(_ written: Stamp, from caller: CachePeer) async {
        let cache = carts(caller).untyped
        cache.fences.pendingRemovals.enqueue(.older(OwnedKey(cache.descriptor.key(Self.id.keyBytes), of: cache.descriptor), than: written))
        let isComplete = await caller.engine.removalRetrier.drain(within: .seconds(5))
        #expect(isComplete)
    }

    @Test func replayRemovesOnlyOlderValuesFromAllReplicas() async throws {
        try await withCluster(of: 3) { peers in
            let stored = try await storeValue(on: peers)
            await replay(stored, from: peers[0])
            #expect(storedCount(peers) == 3)

            // Only the owner has the removal, so it has nothing to replicate when the replay arrives.
            let key = carts(peers[0]).untyped.descriptor.key(Self.id.keyBytes)
            let owners = peers.filter { $0.cluster.routing.isOwned(key.hash) }
            let owner = try #require(owners.first)
            let atOwner = carts(owner).untyped
            let removal = owner.cluster.makeStamp(above: stored)
            _ = key.withView { atOwner.entries.apply(.tombstone(version: nil), to: $0, stamp: removal) }
            await replay(removal, from: peers[0])
            #expect(storedCount(peers) == 0)
        }
    }

    @Test func observerCompletesAReplayWithoutWritingToReplicas() async throws {
        try await withCluster(of: 3) { peers in
            let stored = try await storeValue(on: peers)
            let configuration = testConfiguration(seeds: peers.compactMap(\.address)) { $0.role = .observer }
            let observer = try CachePeer(configuration: configuration)
            let cache = carts(observer).untyped
            try await withGracefulShutdown(observer) {
                try await eventually("the observer has joined") { observer.readiness.isReady }
                let removal = observer.cluster.makeStamp(above: stored)
                let isRemovedBeforeReplay = await cache.invalidator.confirmRemovalAtReplicas(
                    of: cache.descriptor.key(Self.id.keyBytes),
                    at: removal
                )
                #expect(!isRemovedBeforeReplay)
                await replay(removal, from: observer)
                #expect(storedCount(peers) == 0)
            }
        }
    }
}
