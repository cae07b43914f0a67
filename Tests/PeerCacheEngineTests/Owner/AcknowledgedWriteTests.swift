@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport
import PeerCacheTestTraits
import PeerCacheTesting
import Testing

/// Tests small writes with three copies and two acknowledgements, which the owner serves with callbacks.
@Suite(.simulated, .timeLimit(.minutes(2))) struct AcknowledgedWriteTests {
    enum Caller: CaseIterable {
        case owner
        case otherPeer
    }

    /// Five peers and one key. The first peer owns the key, and the next two replicate it.
    private struct Fixture {
        let cluster: TestCluster
        let peers: [CachePeer]
        let caches: [Cache<Int, String>]
        let key: Int

        var owner: CachePeer { peers[0] }
        var replicas: ArraySlice<CachePeer> { peers[1...2] }

        func set(from caller: Caller) async throws {
            try await caches[caller == .owner ? 0 : 4].set(key, "v")
        }

        func stamp(at index: Int) -> Stamp? {
            let cache = caches[index].untyped
            return cache.entries.storedValue(cache.descriptor.key(key.keyBytes))?.stamp
        }

        /// Pauses both replicas, and starts a write that then waits for them.
        func startBlockedWrite(from caller: Caller) async throws -> Task<Void, any Error> {
            for replica in replicas {
                try await cluster.pause(replica)
            }
            let write = Task { try await set(from: caller) }
            try await eventually("the owner stores the write") { stamp(at: 0) != nil }
            return write
        }

        /// Kills a peer, and runs `body` before the others have replaced it.
        func whileKilling(_ peer: CachePeer, _ body: () async throws -> Void) async throws {
            let id = peer.cluster.me
            async let killed: Void = cluster.kill(peer)
            try await eventually("the connection breaks") { owner.cluster.directory.connection(to: id) == nil }
            try await body()
            try await killed
        }

        /// The tracker would never advance again if a write had not been ended.
        func resumeAndExpectReplication() async throws {
            let written = try #require(stamp(at: 0))
            for replica in replicas {
                try await cluster.resume(replica)
            }
            try await eventually("both replicas have the write") { stamp(at: 1) != nil && stamp(at: 2) != nil }
            try await eventually("the tracker passes the write") { owner.engine.writes.replication.replicatedThrough >= written.clock }
        }
    }

    private func withFixture(requestTimeout: Duration = .seconds(20), _ body: @Sendable (Fixture) async throws -> Void) async throws {
        try await withTestCluster(5, configure: { $0.requestTimeout = requestTimeout }) { cluster in
            let peers = cluster.peers
            let options = CacheOptions.cacheOnly().with(nearFor: .zero)
            let caches = peers.map { $0.cache("c", key: Int.self, value: String.self, options: options) }
            try await cluster.settle()
            let wanted = peers.prefix(3).map(\.cluster.me)
            let key = (0..<10_000).first { key in
                peers[0].cluster.routing.replicas(caches[0].untyped.descriptor.hash(key.keyBytes), copies: 3) == wanted
            }
            try await body(Fixture(cluster: cluster, peers: peers, caches: caches, key: try #require(key)))
        }
    }

    @Test func waitingWritesStartNoTasks() async throws {
        try await withFixture { fixture in
            let writeCount = 100
            let owner = fixture.owner.cluster
            var writes = [try await fixture.startBlockedWrite(from: .otherPeer)]
            writes += (1..<writeCount).map { _ in Task { try await fixture.set(from: .otherPeer) } }
            try await eventually("the owner sends all writes") { owner.counters.value(.copiesSent) >= 2 * writeCount }
            #expect(owner.tasks.count < writeCount / 2)
            #expect(fixture.owner.engine.writes.retries.count == 0)

            try await fixture.resumeAndExpectReplication()
            for write in writes {
                try await write.value
            }
        }
    }

    @Test(arguments: Caller.allCases) func pausedReplicaDelaysNoWriteAndKeepsNoRequest(caller: Caller) async throws {
        try await withFixture { fixture in
            let writeCount = 100
            let connection = try #require(fixture.owner.cluster.directory.connection(to: fixture.peers[1].cluster.me))
            try await fixture.cluster.pause(fixture.peers[1])
            for _ in 0..<writeCount {
                try await fixture.set(from: caller)
                #expect(fixture.stamp(at: 2) == fixture.stamp(at: 0))
            }
            #expect(connection.health != .unresponsive)
            #expect(connection.requestsInFlight < writeCount / 2)

            try await fixture.cluster.resume(fixture.peers[1])
            try await eventually("the paused replica catches up") { fixture.stamp(at: 1) == fixture.stamp(at: 0) }
        }
    }

    @Test(arguments: Caller.allCases) func confirmationEndsTheRetriesOfAKilledReplica(caller: Caller) async throws {
        try await withFixture { fixture in
            let placement = fixture.owner.cluster.routing.digest
            try await fixture.whileKilling(fixture.peers[1]) {
                try await fixture.set(from: caller)
                #expect(fixture.stamp(at: 2) != nil)
                #expect(fixture.owner.cluster.routing.digest == placement)
            }
        }
    }

    @Test(arguments: Caller.allCases) func cancelledWriteStillReachesTheReplicas(caller: Caller) async throws {
        try await withFixture { fixture in
            let write = try await fixture.startBlockedWrite(from: caller)
            write.cancel()
            await #expect(throws: (any Error).self) { try await write.value }
            try await fixture.resumeAndExpectReplication()
        }
    }

    @Test(arguments: Caller.allCases) func unconfirmedWriteTimesOut(caller: Caller) async throws {
        try await withFixture(requestTimeout: .milliseconds(300)) { fixture in
            let write = try await fixture.startBlockedWrite(from: caller)
            try await expectError(.indeterminate) { try await write.value }
            try await fixture.resumeAndExpectReplication()
        }
    }

    @Test func retriesDoNotUseTheTasksOfTakeovers() async throws {
        try await withFixture { fixture in
            let writeCount = 50
            try await fixture.cluster.pause(fixture.peers[2])
            var writes: [Task<Void, any Error>] = []
            try await fixture.whileKilling(fixture.peers[1]) {
                writes = (0..<writeCount).map { _ in Task { try await fixture.set(from: .owner) } }
                try await eventually("the writes are retried") { fixture.owner.engine.writes.retries.count >= writeCount }
                #expect(fixture.owner.cluster.tasks.count < writeCount)
                try await fixture.cluster.resume(fixture.peers[2])
            }
            for write in writes {
                try await write.value
            }
        }
    }

    @Test func remoteWriteKeepsItsStampUnderTheNextPlacement() async throws {
        try await withFixture { fixture in
            let write = try await fixture.startBlockedWrite(from: .otherPeer)
            let written = try #require(fixture.stamp(at: 0))
            for replica in fixture.replicas {
                try await fixture.cluster.kill(replica)
            }
            try await write.value
            #expect([fixture.stamp(at: 3), fixture.stamp(at: 4)].contains(written))
        }
    }

    @Test(arguments: Caller.allCases) func stoppingTheOwnerFailsAWaitingWrite(caller: Caller) async throws {
        try await withFixture(requestTimeout: .seconds(2)) { fixture in
            let write = try await fixture.startBlockedWrite(from: caller)
            try await fixture.cluster.kill(fixture.owner)
            try await expectError(.indeterminate) { try await write.value }
            try await eventually("no retry is left") { fixture.owner.engine.writes.retries.count == 0 }
        }
    }

    @Test func writeIsNotAcknowledgedAfterTheLeaseHasLapsed() async throws {
        try await withFixture { fixture in
            let write = try await fixture.startBlockedWrite(from: .otherPeer)
            fixture.owner.engine.replicator.lease.startOver(as: fixture.owner.cluster.me)
            // The cluster cannot settle without the owner's lease, so this call ends only when the test cancels it.
            async let _ = fixture.cluster.resume(fixture.peers[1])
            try await expectError(.indeterminate) { try await write.value }
            #expect(fixture.stamp(at: 1) != nil)
        }
    }
}
