import NIOCore
import PeerCache
import PeerCacheTestTraits
import PeerCacheTesting
import Testing

@testable import PeerCacheTestSupport

/// The tests of `PeerCachePersistDriver` cover `setIfAbsent`, `writeBack` and sessions under plain keys.
@Suite(.simulated, .timeLimit(.minutes(1))) struct SessionStoreTests {
    private func withStores(_ body: ([SessionStore], TestCluster) async throws -> Void) async throws {
        @Sendable func store(_ peer: CachePeer) -> SessionStore {
            SessionStore(peer, options: .sessions(ttl: .seconds(600)))
        }
        try await withTestCluster(3, prepare: { _ = store($0) }) { try await body($0.peers.map(store), $0) }
    }

    @Test func sessionsHaveDistinctIDsAndSurviveACrash() async throws {
        try await withStores { stores, cluster in
            var ids: [String] = []
            for user in 0..<30 {
                ids.append(try await stores[0].create(user))
            }
            #expect(Set(ids).count == 30)
            #expect(ids.allSatisfy { $0.count == 64 })
            #expect(ids.allSatisfy { $0.allSatisfy(\.isHexDigit) })
            try await cluster.kill(cluster.peers[0])
            for (user, id) in ids.enumerated() {
                #expect(try await stores[1 + user % 2].get(id) == user)
            }
        }
    }

    @Test func cacheDoesNotContainTheID() async throws {
        try await withStores { stores, cluster in
            let id = try await stores[0].create("Ada")
            let cache = ByteCache(cluster.peers[0], "sessions")
            var keys: [[UInt8]] = []
            var cursor: Int? = 0
            while let from = cursor {
                let page = try await cache.keys(from: from)
                keys = keys + page.keys
                cursor = page.next
            }
            #expect(keys.count == 1)
            #expect(!keys.contains { String(decoding: $0, as: UTF8.self).contains(id) })
        }
    }

    @Test func updateKeepsOrRenewsTheExpiry() async throws {
        try await withStores { stores, cluster in
            let kept = try await stores[0].create(1)
            let renewed = try await stores[0].create(1)
            let ended = try await stores[0].create(1)
            cluster.clock.advance(by: .seconds(400))
            #expect(try await stores[1].update(kept, 2))
            #expect(try await stores[1].update(renewed, 2, ttl: stores[1].ttl))
            #expect(try await stores[1].update(ended, 2, ttl: .zero))
            #expect(try await stores[2].get(kept) == 2)
            #expect(try await stores[2].entry(ended) == nil)
            cluster.clock.advance(by: .seconds(400))
            #expect(try await stores[2].entry(kept) == nil)
            #expect(try await stores[2].get(renewed) == 2)
            #expect(try await !stores[1].update(kept, 3, ttl: stores[1].ttl))
        }
    }

    @Test func updateCannotUndoALogout() async throws {
        try await withStores { stores, _ in
            for _ in 0..<20 {
                let id = try await stores[0].create(0)
                // A request keeps saving the session while the user logs out on another instance.
                async let request: Void = {
                    for count in 1...20 {
                        try await stores[1].update(id, count, ttl: .seconds(600))
                    }
                }()
                try await stores[2].remove(id)
                try await request
                #expect(try await !stores[1].update(id, 1))
                #expect(try await stores[0].entry(id) == nil)
            }
        }
    }

    /// Earlier versions stored sessions under their plain IDs.
    @Test func updateFindsASessionUnderItsPlainID() async throws {
        try await withStores { stores, cluster in
            try await ByteCache(cluster.peers[0], "sessions").set(Array("id".utf8), ByteBuffer(string: "1"), ttl: nil)
            #expect(try await stores[1].update("id", 2))
            #expect(try await stores[2].get("id") == 2)
        }
    }

    @Test func unknownOversizedAndUndecodableSessionsAreMissing() async throws {
        try await withStores { stores, _ in
            for id in ["", "unknown", String(repeating: "x", count: 20_000)] {
                #expect(try await !stores[0].update(id, 1))
                #expect(try await stores[0].entry(id) == nil)
                try await stores[0].remove(id)
            }
            #expect(try await stores[1].get(stores[0].create("Ada"), as: Int.self) == nil)
        }
    }
}
