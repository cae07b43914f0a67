import PeerCacheCore
import PeerCacheTransport
import Testing

@testable import PeerCache
@testable import PeerCacheTestSupport
import PeerCacheTestTraits

/// Tests that removing by tag removes the tagged values on all peers, and no other values.
@Suite(.simulated, .timeLimit(.minutes(2))) struct TagTests {
    private func options(_ kind: LoadingFixture.Kind) -> CacheOptions {
        kind == .strict ? CacheOptions.strict : CacheOptions.reloadable().with(nearFor: .seconds(60))
    }

    private func withCaches(_ kind: LoadingFixture.Kind, _ body: ([CachePeer], [Cache<Int, String>]) async throws -> Void) async throws {
        try await LoadingFixture.withPeers(kind) { peers in
            let caches = peers.map { $0.cache("c", key: Int.self, value: String.self, options: options(kind)) }
            try await LoadingFixture.answers(peers)
            try await body(peers, caches)
        }
    }

    @Test(arguments: LoadingFixture.Kind.allCases) func removeAllTaggedRemovesValuesOnAllPeers(kind: LoadingFixture.Kind) async throws {
        try await withCaches(kind) { _, caches in
            let tags = [["red"], ["red", "large"], ["large"], []]
            for key in 0..<80 {
                try await caches[key % caches.count].set(key, "v\(key)", tags: tags[key % 4])
            }
            // Populate the near caches.
            for cache in caches {
                for key in 0..<80 {
                    try await cache.expect(key, "v\(key)")
                }
            }
            try await caches[1].removeAll(tagged: "red")
            for cache in caches {
                for key in 0..<80 {
                    try await cache.expect(key, key % 4 < 2 ? nil : "v\(key)")
                }
            }
            // Values written after the removal are kept, even if they have the tag.
            for key in 0..<80 {
                try await caches[0].set(key, "new", tags: tags[key % 4])
            }
            for cache in caches {
                for key in 0..<80 {
                    try await cache.expect(key, "new")
                }
            }
            try await caches[0].removeAll(tagged: "small")
            for key in 0..<80 {
                try await caches[1].expect(key, "new")
            }
        }
    }

    /// These values are large enough to be sent in chunks.
    @Test(arguments: LoadingFixture.Kind.allCases) func largeValuesHaveTags(kind: LoadingFixture.Kind) async throws {
        try await withCaches(kind) { _, caches in
            let long = String(repeating: "long", count: 100_000)
            for key in 0..<6 {
                try await caches[key % caches.count].set(key, long, tags: ["t"])
            }
            for cache in caches {
                for key in 0..<6 {
                    try await cache.expect(key, long)
                }
            }
            try await caches[0].removeAll(tagged: "t")
            for cache in caches {
                for key in 0..<6 {
                    try await cache.expect(key, nil)
                }
            }
        }
    }

    /// Tags survive `update`, `touch`, and the handoffs when a peer joins and leaves.
    @Test func valuesKeepTheirTags() async throws {
        try await withCluster(of: 2) { peers in
            func cache(_ peer: CachePeer) -> Cache<Int, String> {
                peer.cache("c", key: Int.self, value: String.self, options: .reloadable(ttl: .seconds(1_000)).with(nearFor: .zero))
            }
            let caches = peers.map(cache)
            for key in 0..<60 {
                try await caches[key % 2].set(key, "v", tags: key % 2 == 0 ? ["a", "b"] : ["c"])
            }
            for key in 0..<60 {
                switch key % 6 {
                case 0, 1:
                    try await caches[key / 6 % 2].update(key) { $0 = "changed" }
                case 2, 3:
                    try await caches[key / 6 % 2].update(key, ttl: .seconds(5_000)) { $0 = "changed" }
                default:
                    try await caches[key / 6 % 2].touch(key, ttl: .seconds(3_000))
                }
            }
            let third = try CachePeer(configuration: testConfiguration(seeds: [try #require(peers[0].address)]))
            let thirdCache = cache(third)
            try await withGracefulShutdown(third) {
                try await eventually("three members are ready", seconds: 50) {
                    (peers + [third]).allSatisfy { $0.readiness.isReady && $0.snapshot().memberCount == 3 }
                }
                for key in 0..<60 {
                    #expect(try await thirdCache.get(key) != nil, "key \(key)")
                }
            }
            try await eventually("two members", seconds: 50) { peers.allSatisfy { $0.readiness.isReady && $0.snapshot().memberCount == 2 } }
            try await caches[0].removeAll(tagged: "b")
            for key in 0..<60 {
                #expect((try await caches[1].get(key) == nil) == (key % 2 == 0), "key \(key)")
            }
        }
    }

    /// Values whose tag was removed can still be in the peers' memory. A peer that joins after the removal must not serve those values.
    @Test func joiningPeerLearnsEarlierTagRemovals() async throws {
        try await withCluster(of: 2) { peers in
            let caches = peers.map { $0.cache("c", key: Int.self, value: String.self, options: .reloadable()) }
            for key in 0..<100 {
                try await caches[0].set(key, "v", tags: ["t"])
            }
            try await caches[1].removeAll(tagged: "t")
            let third = try CachePeer(configuration: testConfiguration(seeds: [try #require(peers[0].address)]))
            let cache = third.cache("c", key: Int.self, value: String.self, options: .reloadable())
            try await withGracefulShutdown(third) {
                try await eventually("three members", seconds: 50) { third.readiness.isReady && third.snapshot().memberCount == 3 }
                for key in 0..<100 {
                    try await cache.expect(key, nil)
                }
            }
        }
    }

    // MARK: Loaders

    /// A data source whose loads wait until the test provides a value.
    private final class Source: Sendable {
        private let state = Lock<(value: String?, loads: Int)>((nil, 0))

        var loads: Int { state.withLock { $0.loads } }

        func setResult(_ value: String?) {
            state.withLock { $0.value = value }
        }

        func load() async throws -> Loaded<String> {
            let number = state.withLock { state in
                state.loads += 1
                return state.loads
            }
            while true {
                if let value = state.withLock({ $0.value }) {
                    return Loaded("\(value) from load \(number)", tags: ["t", value])
                }
                try await ClusterClock.sleep(for: .milliseconds(2))
            }
        }
    }

    @Test(arguments: LoadingFixture.Kind.allCases) func loadThatRacesWithTagRemovalIsNotStoredOrReturnedToLaterReaders(
        kind: LoadingFixture.Kind
    ) async throws {
        let source = Source()
        try await LoadingFixture.withPeers(kind) { peers in
            let caches = peers.map {
                $0.cache("c", key: Int.self, value: String.self, codec: .utf8, options: options(kind)) { _, _ in try await source.load() }
            }
            try await LoadingFixture.answers(peers)
            for key in 0..<6 {
                source.setResult(nil)
                let before = source.loads
                async let early = caches[0].get(key)
                try await eventually("the load starts") { source.loads == before + 1 }
                try await caches[1].removeAll(tagged: "t")
                // This read starts after the removal, so it must get the result of a new load.
                let waits = sharedWaits(caches)
                async let late = caches[1].get(key)
                try await eventually("the second read joins the load") { sharedWaits(caches) == waits + 1 }
                source.setResult("v\(key)")
                #expect(try await [early, late] == ["v\(key) from load \(before + 1)", "v\(key) from load \(before + 2)"])
                for cache in caches {
                    try await cache.expect(key, "v\(key) from load \(before + 2)")
                }
                #expect(source.loads == before + 2, "the later load is stored")
            }
            for key in 0..<6 {
                source.setResult("v\(key)")
                #expect(try await caches[0].get(key)?.hasPrefix("v\(key)") == true)
            }
            try await caches[0].removeAll(tagged: "v3")
            let before = source.loads
            source.setResult("other")
            for key in 0..<6 {
                #expect(try await caches[0].get(key)?.hasPrefix(key == 3 ? "other" : "v\(key)") == true)
            }
            #expect(source.loads == before + 1)
        }
    }

    @Test func getOrLoadClosureCanSetTags() async throws {
        try await withCaches(.fast) { _, caches in
            for key in 0..<20 {
                #expect(try await caches[key % 2].getOrLoad(key) { _ in Loaded("v", tags: ["t"]) } == "v")
                try await caches[1 - key % 2].expect(key, "v")
            }
            try await caches[0].removeAll(tagged: "t")
            for cache in caches {
                for key in 0..<20 {
                    try await cache.expect(key, nil)
                }
            }
        }
    }

    // MARK: Errors

    @Test func setRejectsTooManyTags() async throws {
        try await withCaches(.fast) { _, caches in
            let tags = (0..<193).map { "tag \($0)" }
            let error = try await expectError(.invalidConfiguration) { try await caches[0].set(1, "v", tags: tags) }
            #expect(error?.message.contains("193 tags") == true)
            // Duplicate tags count once.
            try await caches[0].set(1, "v", tags: Array(tags.dropLast()) + tags.dropLast())
            try await caches[1].expect(1, "v")
            for tag in ["tag 0", "tag 191"] {
                try await caches[0].set(1, "v", tags: Array(tags.dropLast()))
                try await caches[1].removeAll(tagged: tag)
                try await caches[0].expect(1, nil)
            }
        }
    }
}
