import PeerCacheTestTools
import PeerCacheTestTraits
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport

/// Tests the new values that an owner offers to the readers of a session. All durations are virtual.
@Suite(.simulated, .timeLimit(.minutes(3))) struct NearOfferTests {
    /// A session on four peers. The reader is the one that stores no copy, and it has the session in its near cache.
    private struct Session {
        let id: String
        let peers: [CachePeer]
        let stores: [SessionStore]
        let ownerIndex: Int
        let readerIndex: Int

        var owner: SessionStore { stores[ownerIndex] }
        var reader: SessionStore { stores[readerIndex] }
        var remoteReadCount: UInt64? { peers[readerIndex].snapshot().caches["sessions"]?.peerHits }
        var readerEntryCount: Int { peers[readerIndex].snapshot().nearEntries }

        init(_ peers: [CachePeer]) async throws {
            self.peers = peers
            stores = peers.map { SessionStore($0, options: .sessions(ttl: .hours(1))) }
            try await eventually("all peers are ready") { peers.allSatisfy(\.readiness.isReady) }
            id = try await stores[0].create("old")
            let key = try #require(peers[0].engine.caches["sessions"]).descriptor.key(SessionKeys(id).hashed)
            let replicas = peers[0].cluster.routing.replicas(key.hash, copies: 3)
            ownerIndex = try #require(peers.firstIndex { $0.cluster.me == replicas.first })
            readerIndex = try #require(peers.firstIndex { !replicas.contains($0.cluster.me) })
            for _ in 0..<30 {
                #expect(try await reader.get(id) == "old")
                try await ClusterClock.sleep(for: .milliseconds(50))
            }
        }

        func waitForValidation() async throws {
            try await ClusterClock.sleep(for: .milliseconds(200))
        }
    }

    @Test(arguments: 0..<4) func readerNeedsNoRequestAfterAChange(writer: Int) async throws {
        try await withCluster(of: 4) { peers in
            let session = try await Session(peers)
            let countBefore = try #require(session.remoteReadCount)
            for value in ["first", "second", "third"] {
                try await session.stores[writer].update(session.id, value)
                try await session.waitForValidation()
                #expect(try await session.reader.get(session.id) == value)
            }
            #expect(session.remoteReadCount == countBefore)
        }
    }

    @Test func readerThatHasStoppedReadingDeclinesTheSecondOffer() async throws {
        try await withCluster(of: 4) { peers in
            let session = try await Session(peers)
            try await session.owner.update(session.id, "first")
            try await session.waitForValidation()
            #expect(session.readerEntryCount == 1)

            try await session.owner.update(session.id, "second")
            try await session.waitForValidation()
            #expect(session.readerEntryCount == 0)
        }
    }

    /// The owner does not know of the offered entry yet, so it sends no invalidation for the logout.
    @Test func offeredValueIsNotReadAfterALogoutThatPrecedesItsValidation() async throws {
        try await withCluster(of: 4) { peers in
            let session = try await Session(peers)
            try await ClusterClock.sleep(for: ClusterClock.untilNextTick + .milliseconds(30))
            try await session.owner.update(session.id, "new")
            try #require(session.readerEntryCount == 1)
            try await session.owner.remove(session.id)
            #expect(try await session.reader.entry(session.id) == nil)
            try await session.waitForValidation()
            #expect(try await session.reader.entry(session.id) == nil)
        }
    }

    @Test func offeredValueExpiresWithTheStoredOne() async throws {
        try await withCluster(of: 4) { peers in
            let session = try await Session(peers)
            let countBefore = try #require(session.remoteReadCount)
            try await session.owner.update(session.id, "new", ttl: .seconds(2))
            try await ClusterClock.sleep(for: .seconds(1))
            let ttl = try #require(try await session.reader.entry(session.id)?.ttl)
            #expect(ttl <= .seconds(1))
            #expect(session.remoteReadCount == countBefore)

            try await ClusterClock.sleep(for: .seconds(1))
            #expect(try await session.reader.entry(session.id) == nil)
        }
    }

    @Test func largeValueIsFetchedInstead() async throws {
        try await withCluster(of: 4) { peers in
            let session = try await Session(peers)
            let value = String(repeating: "x", count: NearOffers.valueBytesMax)
            try await session.owner.update(session.id, value)
            try await session.waitForValidation()
            #expect(session.readerEntryCount == 0)
            #expect(try await session.reader.get(session.id) == value)
        }
    }
}
