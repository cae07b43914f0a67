@testable import PeerCache
@testable import PeerCacheEngine
import PeerCacheCore
import PeerCacheProtocol
import PeerCacheTransport
import Testing
@testable import PeerCacheTestSupport
import PeerCacheTestTraits

/// Tests replicas that have no connection to the owner. The owner may still be alive and may be accepting writes from other peers.
@Suite(.simulated, .timeLimit(.minutes(2))) struct CutLinkTests {
    private let nonexistentPeer = PeerID(high: 1, low: 1)

    /// Runs `body` with two peers that are both replicas of a key. According to their placement, the key's owner is a third peer that does
    /// not exist.
    private func withDisconnectedOwner(
        loader: (@Sendable (Int) async throws -> String?)? = nil,
        _ body: ([Cache<Int, String>], Int, _ publishPlacement: () -> Void) async throws -> Void
    ) async throws {
        try await withCluster(of: 2) { peers in
            let options = CacheOptions.reloadable().with(copies: 3, nearFor: .zero)
            let caches = peers.map { $0.cache("c", key: Int.self, value: String.self, options: options, loader: loader) }
            let members = (peers.map(\.cluster.me) + [nonexistentPeer]).map { PlacementMember(id: $0) }
            let placement = try Placement.build(members: members, digest: 0x6057, ranks: CacheOptions.copiesMax)
            let key = try #require(
                (0..<1_000).first { placement.owner(of: Slot(hash: caches[0].untyped.descriptor.hash($0.keyBytes))) == nonexistentPeer }
            )
            try await caches[0].set(key, "v")
            try await eventually("both replicas have the value") { caches.allSatisfy { $0.peek(key) == "v" } }
            let ids = peers.map(\.cluster.me) + [nonexistentPeer]
            /// Restores the test's placement on every peer that has replaced it. A peer replaces its placement when the member list
            /// changes, for example because a slow peer was briefly suspected.
            let publishPlacement = {
                for peer in peers where peer.cluster.table.routing.digest != placement.digest {
                    peer.cluster.directory.updateMembers(ids, now: ClusterClock.monotonicNow)
                    peer.cluster.table.publish(Routing(placement: placement, me: peer.cluster.me, view: peer.cluster.table.routing.view))
                }
            }
            publishPlacement()
            try await body(caches, key, publishPlacement)
        }
    }

    /// When replicas lose their connection to the owner, the owner may have died. The replicas therefore serve reads while they wait for a
    /// new owner, to avoid misses. If no new owner appears, the old owner is probably still alive, so the replicas stop serving reads.
    @Test func replicasServeReadsBrieflyAfterLosingOwner() async throws {
        try await withDisconnectedOwner { caches, key, publishPlacement in
            for cache in caches {
                try await cache.expect(key, "v")
            }
            // Eventually neither the local replica nor the remote one serves the read.
            for cache in caches {
                try await eventually("the replicas stop serving reads") {
                    publishPlacement()
                    return try await cache.get(key) == nil
                }
            }
            #expect(caches.allSatisfy { $0.peek(key) == "v" })
        }
    }

    @Test func valueIsLoadedOnceReplicasStopServing() async throws {
        try await withDisconnectedOwner(loader: { _ in "loaded" }) { caches, key, publishPlacement in
            try await eventually("the value is loaded") {
                publishPlacement()
                return try await caches[0].get(key) == "loaded"
            }
        }
    }

    @Test func directoryRecordsWhenPeerWasLost() {
        let directory = ConnectionDirectory()
        #expect(directory.disconnectedSince(nonexistentPeer) == nil, "the peer is not a member")
        let first = MonotonicTime(nanoseconds: 5)
        for now in [first, MonotonicTime(nanoseconds: 9)] {
            directory.updateMembers([nonexistentPeer], now: now)
            #expect(directory.disconnectedSince(nonexistentPeer) == first)
        }
        directory.updateMembers([], now: MonotonicTime(nanoseconds: 10))
        #expect(directory.disconnectedSince(nonexistentPeer) == nil)
    }
}
