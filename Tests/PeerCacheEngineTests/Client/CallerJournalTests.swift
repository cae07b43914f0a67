@testable import PeerCache
@testable import PeerCacheEngine
import PeerCacheCore
import PeerCacheProtocol
import PeerCacheTransport
import Testing
@testable import PeerCacheTestSupport
import PeerCacheTestTraits

/// Tests the caller's journal. A caller keeps each write in the journal until the write is replicated, so that the caller can replay the
/// write if the owner dies.
@Suite(.simulated, .timeLimit(.minutes(2))) struct CallerJournalClusterTests {
    private func caches(
        _ peers: [CachePeer],
        _ options: CacheOptions = .reloadable().with(nearFor: .zero)
    ) async throws -> [Cache<Int, String>] {
        let caches = peers.map { $0.cache("rows", key: Int.self, value: String.self, options: options) }
        try await eventually("all peers are ready") { peers.allSatisfy(\.readiness.isReady) }
        return caches
    }

    @Test func entriesAreRemovedOnceWritesAreReplicated() async throws {
        try await withCluster(of: 3) { peers in
            let caches = try await caches(peers)
            for key in 0..<300 {
                try await caches[0].set(key, "v")
            }
            for key in 0..<50 {
                try await caches[0].remove(key)
            }
            try await eventually("all writes are replicated") { peers[0].snapshot().journalEntries == 0 }
            #expect(peers[0].snapshot().journalOverflows == 0)
            for key in 0..<300 {
                try await caches[1].expect(key, key < 50 ? nil : "v")
            }
        }
    }

    /// The owner acknowledges a write and dies before replicating it, so the next owner still has the previous value.
    @Test func acknowledgedWritesAreReplayedToTheNextOwner() async throws {
        try await withCluster(of: 2) { peers in
            let caches = try await caches(peers)
            let written = Stamp(clock: ClockReading(at: ClusterClock.wallNow), origin: 1)
            var keys: [Int] = []
            try await ScriptedPeer.join(
                peers[0],
                weight: 1,
                answer: { request, connection in
                    guard request.kind == .set || request.kind == .inspect || request.kind == .readClock else { return false }
                    var response = WireResponse(id: request.id, status: request.kind == .inspect ? .absent : .ok)
                    if request.kind == .set {
                        response.stamp = written
                    }
                    connection.respond(response)
                    return true
                }
            ) { owner, _ in
                try await eventually("all peers know the owner and serve their slots") {
                    peers.allSatisfy { $0.snapshot().memberCount == 3 && $0.snapshot().slotsUnsettled == 0 }
                        && peers.allSatisfy { PeerID($0.id).flatMap { owner.connection(to: $0) } != nil }
                }
                for key in 0..<200 where keys.count < 20 {
                    let explanation = try await caches[0].explain(key)
                    guard explanation.owner == owner.id.description else { continue }
                    keys.append(key)
                    // Give the replica an older value.
                    let replica = try #require(peers.first { $0.id == explanation.replicas.last })
                    let connection = try #require(PeerID(replica.id).flatMap { owner.connection(to: $0) })
                    try await apply(key, "old", Stamp(clock: written.clock.earlier(by: .milliseconds(1)), origin: 1), over: connection)
                    try await caches[0].set(key, "new")
                }
                try #require(keys.count == 20)
                #expect(peers[0].snapshot().journalEntries == 20)
            }
            try await eventually("the owner is removed and the writes are replayed") {
                peers.allSatisfy { $0.snapshot().memberCount == 2 } && peers[0].snapshot().journalEntries == 0
                    && peers[0].cluster.counters.value(.journalReplays) == 20
            }
            for key in keys {
                for cache in caches {
                    try await cache.expect(key, nil)
                }
            }
        }
    }

    /// The owner acknowledges a write that has reached only one of the two other replicas, and then dies. The replica that missed the write
    /// becomes the new owner.
    @Test func nextOwnerFindsWriteThatAnotherReplicaAcknowledged() async throws {
        try await withCluster(of: 3) { peers in
            let caches = try await caches(peers, .cacheOnly().with(nearFor: .zero))
            let written = Stamp(clock: ClockReading(at: ClusterClock.wallNow), origin: 1)
            var keys: [Int] = []
            try await ScriptedPeer.join(
                peers[0],
                weight: 1,
                answer: { request, connection in
                    guard request.kind == .set || request.kind == .inspect || request.kind == .readClock else { return false }
                    var response = WireResponse(id: request.id, status: request.kind == .inspect ? .absent : .ok)
                    if request.kind == .set {
                        response.stamp = written
                    }
                    connection.respond(response)
                    return true
                }
            ) { owner, _ in
                try await eventually("all peers know the owner and serve their slots") {
                    peers.allSatisfy { $0.snapshot().memberCount == 4 && $0.snapshot().slotsUnsettled == 0 }
                        && peers.allSatisfy { PeerID($0.id).flatMap { owner.connection(to: $0) } != nil }
                }
                for key in 0..<400 where keys.count < 20 {
                    let explanation = try await caches[0].explain(key)
                    guard explanation.owner == owner.id.description else { continue }
                    keys.append(key)
                    let replicas = try explanation.replicas.dropFirst().map { id in
                        try #require(peers.first { $0.id == id }.flatMap { PeerID($0.id) }.flatMap { owner.connection(to: $0) })
                    }
                    try #require(replicas.count == 2)
                    for replica in replicas {
                        try await apply(key, "old", Stamp(clock: written.clock.earlier(by: .milliseconds(1)), origin: 1), over: replica)
                    }
                    try await apply(key, "new", written, over: replicas[1])
                    try await caches[0].set(key, "new")
                }
                try #require(keys.count == 20)
            }
            try await eventually("the owner is removed and the writes are replayed") {
                peers.allSatisfy { $0.snapshot().memberCount == 3 && $0.snapshot().slotsUnsettled == 0 }
                    && peers[0].snapshot().journalEntries == 0
            }
            for key in keys {
                for cache in caches {
                    try await cache.expect(key, "new")
                }
            }
        }
    }

    /// One owner acknowledges writes and then stays unresponsive for the caller's whole timeout.
    @Test func unresponsiveOwnerDoesNotDelayEntriesOfOtherOwners() async throws {
        try await withCluster(of: 2, configure: { $0.requestTimeout = .seconds(60) }) { peers in
            let caches = try await caches(peers)
            let written = Stamp(clock: ClockReading(at: ClusterClock.wallNow), origin: 1)
            try await ScriptedPeer.join(
                peers[0],
                weight: 1,
                answer: { request, connection in
                    guard request.kind == .set || request.kind == .inspect else { return false }
                    var response = WireResponse(id: request.id, status: request.kind == .inspect ? .absent : .ok)
                    if request.kind == .set {
                        response.stamp = written
                    }
                    connection.respond(response)
                    return true
                }
            ) { unresponsive, _ in
                try await eventually("all peers know the owner and serve their slots") {
                    peers.allSatisfy { $0.snapshot().memberCount == 3 && $0.snapshot().slotsUnsettled == 0 }
                }
                let routing = peers[0].cluster.table.routing
                let hash = { caches[0].untyped.descriptor.hash($0.keyBytes) } as (Int) -> UInt64
                let unresponsiveKey = try #require((0..<1_000).first { routing.owner(hash($0)) == unresponsive.id })
                // The unresponsive peer is not a replica of these keys.
                let otherKeys = (0..<1_000).filter { routing.replicas(hash($0), copies: 2) == [peers[1].cluster.me, peers[0].cluster.me] }
                try await caches[0].set(unresponsiveKey, "v")
                try await eventually("the unresponsive owner is polled") { unresponsive.count(of: .readClock) > 0 }
                for key in otherKeys.prefix(10) {
                    try await caches[0].set(key, "v")
                }
                try await eventually("the other owner has answered") { peers[0].snapshot().journalEntries == 1 }
            }
        }
    }

    private func apply(_ key: Int, _ value: String, _ stamp: Stamp, over connection: PeerConnection) async throws {
        let deadline = ClusterClock.monotonicNow + .seconds(10)
        let answer = await connection.call(deadline: deadline) { id, frames in
            Array("rows".utf8).withUnsafeBytes { name in
                key.withKeyBytes { key in
                    Array(value.utf8).withUnsafeBytes { value in
                        var request = WireRequest(kind: .replicate, cache: name)
                        request.id = id
                        request.key = key
                        request.value = value
                        request.stamp = stamp
                        frames.append(request)
                    }
                }
            }
        }
        #expect(answer.status == .ok)
    }
}
