import PeerCacheTesting
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTransport
@testable import PeerCacheTestSupport
import PeerCacheTestTraits

/// Tests replication when a new connection has replaced an older one to the same peer.
@Suite(.simulated, .timeLimit(.minutes(2))) struct ReplacedConnectionTests {
    private static func rows(_ peer: CachePeer) -> Cache<Int, String> {
        peer.cache("rows", key: Int.self, value: String.self, options: .init(nearFor: .zero))
    }

    /// After a network fault, a new connection to a replica can work while replicated writes are still stuck on the old connection.
    @Test func replicaCopiesSlotAgainIfReplacedConnectionBreaks() async throws {
        try await withTestCluster(2, prepare: { _ = Self.rows($0) }) { cluster in
            let owner = cluster.peers[0].cluster
            let replica = cluster.peers[1].cluster
            let rows = Self.rows(cluster.peers[1])
            let key = try #require((0..<100).first { owner.table.routing.isOwned(rows.untyped.descriptor.hash($0.keyBytes)) })
            let current = try #require(owner.directory.connection(to: replica.me))
            // This connection never sends anything.
            let replaced = PeerConnection(
                id: .max,
                record: current.record,
                channel: current.channel,
                sealer: nil,
                usesTLS: false,
                clock: owner.clock,
                limits: ConnectionLimits()
            )
            owner.directory.add(replaced)
            owner.directory.retire(replaced.id)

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
}
