import PeerCacheTesting
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTransport
@testable import PeerCacheTestSupport
import PeerCacheTestTraits

/// Tests replication and loads when a new connection has replaced an older one to the same peer.
@Suite(.simulated, .timeLimit(.minutes(2))) struct ReplacedConnectionTests {
    private static func rows(_ peer: CachePeer) -> Cache<Int, String> {
        peer.cache("rows", key: Int.self, value: String.self, options: .reloadable().with(nearFor: .zero))
    }

    /// Returns another connection to the same peer, which never sends anything.
    private static func secondConnection(beside current: PeerConnection, of cluster: Cluster) -> PeerConnection {
        PeerConnection(
            id: .max,
            record: current.record,
            channel: current.channel,
            sealer: nil,
            usesTLS: false,
            clock: cluster.clock,
            limits: ConnectionLimits()
        )
    }

    /// After a network fault, a new connection to a replica can work while replicated writes are still stuck on the old connection.
    @Test func replicaCopiesSlotAgainIfReplacedConnectionBreaks() async throws {
        try await withTestCluster(2, prepare: { _ = Self.rows($0) }) { cluster in
            let owner = cluster.peers[0].cluster
            let replica = cluster.peers[1].cluster
            let rows = Self.rows(cluster.peers[1])
            let key = try #require((0..<100).first { owner.table.routing.isOwned(rows.untyped.descriptor.hash($0.keyBytes)) })
            let current = try #require(owner.directory.connection(to: replica.me))
            let replaced = Self.secondConnection(beside: current, of: owner)
            owner.directory.add(replaced)
            owner.directory.retire(replaced.id)

            // The journal replays every write at its first tick with a new lease.
            cluster.peers[1].engine.writes.journal.replayOrphanedWrites()
            try await rows.set(key, "v")
            let requests = owner.counters.value(.peerRequests)
            let pulled = replica.counters.value(.bytesPulled)
            try await eventually("the owner has polled several times") { owner.counters.value(.peerRequests) > requests + 5 }
            #expect(cluster.peers[1].snapshot().journalEntries == 1, "The write must not count as replicated yet.")

            cluster.peers[0].engine.writes.replication.connectionLost(to: replica.me)
            owner.directory.remove(replaced)
            try await eventually("the replica has copied the slot") { replica.counters.value(.bytesPulled) > pulled }
            try await eventually("the write counts as replicated") { cluster.peers[1].snapshot().journalEntries == 0 }
        }
    }

    /// If a reader waits for the load on the old connection, that connection stays open, so nothing else would release the lease.
    @Test func loadLeaseCanEndOnAnotherConnectionOfItsHolder() async throws {
        try await withTestCluster(3, prepare: { _ = Self.rows($0) }) { cluster in
            let owner = cluster.peers[0].cluster
            let holder = cluster.peers[1].cluster
            let cache = Self.rows(cluster.peers[0]).untyped.descriptor
            let key = try #require((0..<100).first { owner.table.routing.isOwned(cache.hash($0.keyBytes)) })
            let request = cache.message(.get(loadedBy: .caller, usesNear: false), key: key.keyBytes)
            guard case .load(let lease, _, _) = await holder.call(owner.me, request, timeout: holder.defaultTimeout) else {
                Issue.record("The owner has not granted a lease.")
                return
            }

            let callers = cluster.peers[0].engine.callers
            let strangersConnection = try #require(owner.directory.connection(to: cluster.peers[2].cluster.me))
            #expect(callers.removeLease(lease, of: cache.index, strangersConnection) == nil)
            let current = try #require(owner.directory.connection(to: holder.me))
            let replacement = Self.secondConnection(beside: current, of: owner)
            let loads = try #require(callers.removeLease(lease, of: cache.index, replacement))
            loads.abandon(lease)
        }
    }
}
