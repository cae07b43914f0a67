import PeerCache
import PeerCacheTesting
import Testing
import PeerCacheTestTraits

/// Checks the released API for invalidation, bulk writes and `explain`.
@Suite(.realTime, .timeLimit(.minutes(3))) struct ReleasedInvalidationTests {
    @Test func invalidateRemovesKeysAndTags() async throws {
        try await withPeers(2) { peers in
            let caches = peers.map { $0.cache("rows", key: Int.self, value: String.self, options: .init(nearFor: .zero)) { "row \($0)" } }
            for key in 0..<5 {
                try await caches[0].set(key, "old", tags: ["tag \(key)"])
            }
            await caches[1].invalidate(0)
            await caches[1].invalidate([1, 2])
            await caches[1].invalidate(tagged: "tag 3")
            for key in 0..<4 {
                #expect(try await caches[0].getIfPresent(key) == nil)
            }
            #expect(try await caches[0].getIfPresent(4) == "old")
            #expect(try await caches[0].get(0) == "row 0")
        }
    }

    @Test func setManyAndRemoveManyWriteEveryKey() async throws {
        try await withPeers(2) { peers in
            let caches = peers.map { $0.cache("texts", key: Int.self, value: String.self) }
            try await caches[0].setMany([1: "one", 2: "two"])
            try await caches[0].setMany([3: "three", 4: "four"], ttl: .seconds(600))
            try await caches[0].removeMany(2...3)
            #expect(try await caches[1].getMany(1...4) == [1: "one", 4: "four"])
        }
    }

    @Test func explainReportsTheLastEvent() async throws {
        let peer = try CachePeer.alone()
        let cache = peer.cache("texts", key: Int.self, value: String.self)
        try await cache.set(1, "one")
        try await cache.remove(1)
        let event: KeyEvent = try #require(try await cache.explain(1).lastEvent)
        #expect(event.loss == .removed)
        #expect(event.description.hasPrefix("removed"))
        #expect((event.millisecondsAgo ?? 0) >= 0)
        #expect((event.peer ?? peer.id) == peer.id)
    }

    /// The switch has no `default`, so a new case would break programs like this one.
    @Test func missReasonsKeepTheirNames() {
        for reason in MissReason.allCases {
            let name =
                switch reason {
                case .neverHeld:
                    "never_held"
                case .expired:
                    "expired"
                case .evicted:
                    "evicted"
                case .removed:
                    "removed"
                case .removedByTag:
                    "removed_by_tag"
                case .undecodable:
                    "undecodable"
                case .ownerLost:
                    "owner_lost"
                }
            #expect(reason.rawValue == name)
        }
    }

    @Test func getManyRejectsAmbiguousKeys() async throws {
        let cache = try CachePeer.alone().cache("texts", key: String.self, value: String.self)
        try await cache.set("\u{E9}", "composed")
        try await cache.set("e\u{301}", "decomposed")
        let error = await #expect(throws: PeerCacheError.self) { try await cache.getMany(["\u{E9}", "e\u{301}"]) }
        #expect(error?.code == .ambiguousKeys)
        #expect(error?.code.description == "ambiguousKeys")
    }
}
