import PeerCache
import PeerCacheHummingbird
import PeerCacheTestTraits
import Testing

/// Reads the tier data of earlier releases through the public API.
@Suite(.realTime, .timeLimit(.minutes(3))) struct ReleasedTierDataTests {
    private struct User: Codable, Sendable {
        var name: String
    }

    private func withPeer(_ body: (CachePeer) async throws -> Void) async throws {
        try await withPeers(1) { configuration in
            configuration.tier = .store(ReleasedTierData(), timeout: .seconds(5))
        } _: { peers in
            try await body(peers[0])
        }
    }

    @Test func valuesAndRemovalsAreRead() async throws {
        try await withPeer { peer async throws in
            let cache = peer.cache("c", key: String.self, value: String.self, options: .cacheOnly())
            #expect(try await cache.get("one") == "first")
            #expect(try await cache.get("gone") == nil)
        }
    }

    @Test func sessionsAreReadUnderPlainAndHashedKeys() async throws {
        try await withPeer { peer async throws in
            let sessions = PeerCachePersistDriver(peer)
            #expect(try await sessions.get(key: "plain-id", as: User.self)?.name == "Ada")
            #expect(try await sessions.get(key: "hashed-id", as: User.self)?.name == "Edsger")
            #expect(try await sessions.get(key: "removed-id", as: User.self)?.name == nil)
            let expiring = try await sessions.getWithTTL(key: "expiring-id", as: User.self)
            #expect(expiring?.object.name == "Grace")
            #expect(expiring?.ttl != nil)
        }
    }

    @Test func sessionUnderPlainKeyCanBeRemoved() async throws {
        try await withPeer { peer async throws in
            let sessions = PeerCachePersistDriver(peer)
            try await sessions.remove(key: "plain-id")
            #expect(try await sessions.get(key: "plain-id", as: User.self)?.name == nil)
        }
    }
}
