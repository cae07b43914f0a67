import PeerCacheCore
import PeerCacheProtocol
import PeerCacheTransport
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport
import PeerCacheTestTraits

/// Tests how an owner tracks the replication of its writes. A caller keeps a write in its journal until the owner reports that every
/// replica has the write.
@Suite(.parallel, .timeLimit(.minutes(2))) struct ReplicationTrackerTests {
    /// The tracker polls the replicas to find out which writes they have. Here, a poll starts while a write is waiting for its first
    /// acknowledgement. The write must not count as fully replicated until the second replica has responded.
    @Test(.realTime) func writeThatOneReplicaConfirmedIsTrackedUntilTheOtherAnswers() async throws {
        try await withRunningPeer(testConfiguration { $0.requestTimeout = .seconds(30) }) { peer in
            let cache = peer.cache("c", key: Int.self, value: String.self, options: .cacheOnly().with(nearFor: .zero))
            let stamp = Lock(Stamp.zero)
            let progressWhenPolled = Lock<ClockReading?>(nil)
            let confirmAfterRoundBegan: ScriptedPeer.Responder = { request, connection in
                guard request.kind == .replicate else { return false }
                stamp.withLock { $0 = request.stamp }
                peer.engine.writes.replication.tick()
                connection.respond(WireResponse(id: request.id, status: .ok))
                return true
            }
            let ignoreWrites: ScriptedPeer.Responder = { request, _ in
                if request.kind == .readClock, stamp.withLock({ $0 > .zero }) {
                    progressWhenPolled.withLock { $0 = $0 ?? peer.engine.writes.replication.replicatedThrough }
                }
                return request.kind == .replicate
            }
            try await ScriptedPeer.join(peer, weight: 1, script: { _ in .ok }, answer: confirmAfterRoundBegan) { _, _ in
                try await ScriptedPeer.join(peer, weight: 1, script: { _ in .ok }, answer: ignoreWrites) { _, _ in
                    try await eventually("all three peers are in the placement") {
                        peer.cluster.table.routing.replicas(0, copies: 3).count == 3
                    }
                    let key = try #require(
                        (0..<1_000).first { peer.cluster.table.routing.isOwned(cache.untyped.descriptor.hash($0.keyBytes)) }
                    )
                    try await cache.set(key, "v")
                    try await eventually("the second replica is polled") { progressWhenPolled.withLock { $0 != nil } }
                }
            }
            #expect(try #require(progressWhenPolled.withLock { $0 }) < stamp.withLock { $0.clock })
        }
    }

    /// A write that stayed in the journal would be replayed after a much later fault, and could then remove its key.
    @Test(.simulated) func writeThatEveryReplicaHasConfirmedLeavesTheJournal() async throws {
        try await withCluster(of: 2) { peers in
            let caches = peers.map { $0.cache("c", key: Int.self, value: String.self, options: .cacheOnly()) }
            for key in 0..<8 {
                try await caches[0].set(key, "v")
            }
            try await eventually("the journal is empty") { peers[0].engine.writes.journal.count == 0 }
        }
    }

    /// A write may be dropped on its way to a replica. A replica that answers a poll may therefore still lack an earlier write. For this
    /// reason, the journal must track a batch write even if the caller is the owner itself.
    @Test func localBatchIsTrackedByTheJournal() async throws {
        try await withRunningPeer(testConfiguration { $0.requestTimeout = .seconds(30) }) { peer in
            let cache = peer.cache("c", key: Int.self, value: String.self, options: .reloadable().with(nearFor: .zero))
            try await ScriptedPeer.join(peer, weight: 1, script: { _ in .ok }) { _, _ in
                try await eventually("both peers are in the placement") { peer.cluster.table.routing.replicas(0, copies: 2).count == 2 }
                let hash = { (key: Int) in cache.untyped.descriptor.hash(key.keyBytes) }
                let keys = (0..<1_000).filter { peer.cluster.table.routing.isOwned(hash($0)) }.prefix(2)
                try await eventually("the peer serves the keys") { keys.allSatisfy { peer.engine.replicator.isServing(hash($0)) } }
                // The journal replays all its entries when it notices a new lease generation, so let it notice the first one now.
                peer.engine.writes.journal.replayOrphanedWrites()
                // An unfinished write keeps the tracker from reporting progress.
                let bufferIndex = peer.engine.writes.replication.beginWrite()
                try await cache.setMany(Dictionary(uniqueKeysWithValues: keys.map { ($0, "v") }))
                #expect(peer.engine.writes.journal.count == 2)
                peer.engine.writes.replication.endWrite(bufferIndex)
                try await eventually("the journal is empty") { peer.engine.writes.journal.count == 0 }
            }
        }
    }
}
