import PeerCacheCore
import PeerCacheTesting
import Testing

@testable import PeerCache

/// Reads of values that only silent peers have.
@Suite(.timeLimit(.minutes(3))) struct UnreachableTests {
    private func outcome(_ read: () async throws -> String?) async -> String {
        do { return try await read() ?? "nil" } catch { return (error as? PeerCacheError).map { "\($0.code)" } ?? "\(error)" }
    }

    @Test func sessionsAreNotTakenForMissing() async throws {
        try await withTestCluster(3, configure: { $0.requestTimeout = .milliseconds(500) }) { cluster in
            func caches(_ name: String, throwing: Bool) -> [Cache<Int, String>] {
                let options = CacheOptions(copies: 1, nearFor: .zero, throwsIfUnreachable: throwing)
                return cluster.peers.map { $0.cache(name, key: Int.self, value: String.self, options: options) }
            }
            let sessions = caches("sessions", throwing: true)[0], pages = caches("pages", throwing: false)[0]
            try await cluster.settle()
            /// A key that a peer owns.
            func key(of cache: Cache<Int, String>, at peer: CachePeer) throws -> Int {
                try #require((0..<1_000).first { cache.core.peer.table.routing.owner(cache.core.key($0.keyBytes).hash) == peer.core.me })
            }
            let silent = cluster.peers[2], session = try key(of: sessions, at: silent), page = try key(of: pages, at: silent)
            try await sessions.set(session, "held")
            try await pages.set(page, "held")
            try await cluster.pause(silent)
            // At the same time: soon another peer owns the keys, and knows that they have no value any more.
            async let read = outcome { try await sessions.get(session) }
            async let ifPresent = outcome { try await sessions.getIfPresent(session) }
            async let other = outcome { try await pages.get(page) }
            #expect(await [read, ifPresent, other] == ["peerUnreachable", "peerUnreachable", "nil"])
            #expect(try await sessions.get(key(of: sessions, at: cluster.peers[0])) == nil, "its owner answers")
        }
    }

    /// It owns all keys, and has none of their values.
    @Test func aPeerThatSearchesDoesNotKnowWhatIsMissing() async throws {
        let peer = try CachePeer(configuration: testConfiguration { $0.requestTimeout = .milliseconds(50) })
        let sessions = peer.cache("sessions", key: Int.self, value: String.self, options: .init(throwsIfUnreachable: true))
        peer.core.life.enter(.searching(peer.transport, waitingEnds: nil))
        let alone = try Placement.build(members: [PlacementMember(id: peer.core.me)], digest: 1, ranks: 1)
        peer.core.table.publish(Routing(placement: alone, me: peer.core.me, view: nil))
        #expect(await outcome { try await sessions.get(1) } == "peerUnreachable")
        #expect(await outcome { try await sessions.getIfPresent(1) } == "peerUnreachable")
    }

    /// As a storage for sessions does that is made while its peer runs.
    @Test func aCacheThatOthersHaveIntroducedThrowsToo() async throws {
        try await withTestCluster(2, configure: { $0.requestTimeout = .milliseconds(500) }) { cluster in
            let options = CacheOptions(copies: 1, throwsIfUnreachable: true), other = cluster.peers[1]
            _ = ByteCache(other, "sessions", options: options)
            try await eventually("it is known") { cluster.peers[0].core.cache(named: "sessions") != nil }
            let sessions = ByteCache(cluster.peers[0], "sessions", options: options)
            try await cluster.settle()
            let key = try #require((0..<255).first { other.core.table.routing.isOwned(sessions.core.hash([$0])) })
            try await cluster.pause(other)
            try await expectError(.peerUnreachable) { _ = try await sessions.get([key]) }
        }
    }

    /// On a busy machine such answers took all the time that was left.
    @Test func claimsWhoseAskersHaveGivenUpAreNotAnswered() async throws {
        try await withTestCluster(2) { cluster in
            try await cluster.settle()
            let core = cluster.peers[0].core, asker = cluster.peers[1].core.me
            #expect(core.replicator.answer(to: SlotSet(Slot.all), of: asker, until: 0, core) == nil)
            #expect(core.replicator.answer(to: SlotSet(Slot.all), of: asker, until: .max, core) != nil)
        }
    }
}
