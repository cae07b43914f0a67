import NIOCore
import PeerCacheCore
import PeerCacheProtocol
import PeerCacheTesting
import PeerCacheTransport
import Testing

@testable import PeerCache
@testable import PeerCacheQuorum
@testable import PeerCacheRPC
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport
import PeerCacheTestTraits

/// Tests reads of values whose replicas are all unresponsive.
@Suite(.simulated, .timeLimit(.minutes(3))) struct UnreachableTests {
    private func outcome(_ read: () async throws -> String?) async -> String {
        do {
            return try await read() ?? "nil"
        } catch {
            return (error as? PeerCacheError).map { "\($0.code)" } ?? "\(error)"
        }
    }

    /// The unreachable owner must stay a member during this test. If it were removed, a new owner would take over. The new owner would know
    /// that the values are lost, so it would report a miss.
    @Test func unreachableOwnerIsNotAMissInACacheOnlyCache() async throws {
        try await withRunningPeer(testConfiguration { $0.requestTimeout = .milliseconds(500) }) { peer in
            func cache(_ name: String, throwing: Bool) -> Cache<Int, String> {
                let options = (throwing ? CacheOptions.cacheOnly() : .reloadable()).with(
                    copies: 1,
                    nearFor: .zero,
                    loadTimeout: .milliseconds(100)
                )
                return peer.cache(name, key: Int.self, value: String.self, options: options)
            }
            let sessions = cache("sessions", throwing: true)
            let pages = cache("pages", throwing: false)
            try await ScriptedPeer.join(peer, weight: 1, script: { [.get, .readForUpdate].contains($0) ? nil : .ok }) { _, _ in
                try await eventually("both peers are in the placement") {
                    peer.cluster.table.routing.placement.members.count == 2 && peer.readiness.isReady
                }
                func key(of cache: Cache<Int, String>, isOwn: Bool) throws -> Int {
                    try #require(
                        (0..<1_000).first { peer.cluster.table.routing.isOwned(cache.untyped.descriptor.hash($0.keyBytes)) == isOwn }
                    )
                }
                let session = try key(of: sessions, isOwn: false)
                let page = try key(of: pages, isOwn: false)
                #expect(await outcome { try await sessions.get(session) } == "peerUnreachable")
                #expect(await outcome { try await sessions.getIfPresent(session) } == "peerUnreachable")
                #expect(await outcome { try await pages.get(page) } == "nil")
                #expect(try await sessions.get(key(of: sessions, isOwn: true)) == nil, "a responsive owner reports a miss")
            }
        }
    }

    @Test func ownerThatIsShuttingDownIsNotAMiss() async throws {
        try await withRunningPeer(
            testConfiguration {
                $0.identity.weight = 0
                $0.requestTimeout = .milliseconds(500)
            }
        ) { peer in
            let sessions = peer.cache("sessions", key: Int.self, value: String.self, options: .cacheOnly())
            try await ScriptedPeer.join(peer, weight: 1, script: { $0 == .get ? .shuttingDown : .ok }) { owner, _ in
                try await eventually("the scripted peer owns all keys") { peer.cluster.table.routing.owner(0) == owner.id }
                #expect(await outcome { try await sessions.get(1) } == "peerUnreachable")
            }
        }
    }

    /// A peer that is still discovering the cluster owns all keys but has none of their values.
    @Test func peerThatHasNotJoinedDoesNotReportMisses() async throws {
        let peer = try CachePeer(configuration: testConfiguration { $0.requestTimeout = .milliseconds(50) })
        let sessions = peer.cache("sessions", key: Int.self, value: String.self, options: .cacheOnly())
        peer.cluster.lifecycle.enter(.discovering(peer.transport, deadline: nil))
        let singleMember = try Placement.build(members: [PlacementMember(id: peer.cluster.me)], digest: 1, ranks: 1)
        peer.cluster.table.publish(Routing(placement: singleMember, me: peer.cluster.me, view: nil))
        #expect(await outcome { try await sessions.get(1) } == "peerUnreachable")
        #expect(await outcome { try await sessions.getIfPresent(1) } == "peerUnreachable")
    }

    /// The peer knows no other member yet, so nobody else would remove anything.
    @Test func peerThatHasNotJoinedDoesNotConfirmBulkRemovals() async throws {
        let peer = try CachePeer(configuration: testConfiguration { $0.requestTimeout = .milliseconds(50) })
        let cache = peer.cache("rows", key: Int.self, value: String.self, options: .reloadable())
        peer.cluster.lifecycle.enter(.discovering(peer.transport, deadline: nil))
        try await expectError(.indeterminate) { try await cache.removeAll(tagged: "tag") }
        try await expectError(.indeterminate) { try await cache.removeAll() }
    }

    /// A peer learns of a cache from another peer's announcement before it registers that cache itself. This can happen if an application
    /// creates its session store after starting the peer.
    @Test func storeFailsClosedAlthoughAnotherPeerHasAnnouncedItsCache() async throws {
        try await withTestCluster(2) { cluster in
            let options = CacheOptions.cacheOnly()
            _ = ByteCache(cluster.peers[1], "sessions", options: options)
            try await eventually("the cache is announced") { cluster.peers[0].engine.caches["sessions"] != nil }
            #expect(ByteCache(cluster.peers[0], "sessions", options: options).cache.descriptor.failsClosed)
        }
    }

    /// A peer ignores takeover requests whose deadline has passed. On a busy machine, answering these requests could delay newer requests
    /// for so long that the newer requests expire too.
    @Test func expiredTakeoverRequestsAreNotAnswered() async throws {
        try await withTestCluster(2) { cluster in
            try await cluster.settle()
            let peer = cluster.peers[0]
            let requester = cluster.peers[1].cluster.me
            #expect(
                peer.engine.replicator.respond(
                    to: SlotSet(Slot.all),
                    of: requester,
                    placement: peer.cluster.table.routing.digest,
                    until: .zero
                )
                    == nil
            )
            #expect(
                peer.engine.replicator.respond(
                    to: SlotSet(Slot.all),
                    of: requester,
                    placement: peer.cluster.table.routing.digest,
                    until: .distantFuture
                )
                    != nil
            )
        }
    }

    @Test func expiredSealRequestsAreNotAnswered() async throws {
        let options = CacheOptions.strict
        let sizes = try #require(options.quorumSizes)
        try await withTestCluster(3, configure: { $0.minimumPeers = 2 }) { peer in
            _ = peer.cache("strict", key: Int.self, value: Int.self, options: options)
        } _: { cluster in
            let peer = cluster.peers[0]
            let seal = Seal(placement: peer.cluster.table.routing.digest, slots: SlotSet(), isQuery: true)
            func answer(until deadline: MonotonicTime) async -> SealResponse? {
                await withCheckedContinuation { continuation in
                    peer.voters.respond(seal, sizes, until: deadline) { continuation.resume(returning: $0) }
                }
            }
            #expect(await answer(until: .zero) == nil)
            #expect(await answer(until: .distantFuture) != nil)
        }
    }
}
