import PeerCacheCore
import Testing

@testable import PeerCache
@testable import PeerCacheTestSupport
import PeerCacheTestTraits

/// Tests loaders that return `Loaded` to control the TTL, tags and storage of their value.
@Suite(.simulated) struct LoadedTests {
    /// A loader that returns a preset result and records the previous values passed to it.
    private final class Source: Sendable {
        private let state = Lock<(next: Loaded<String>, previous: [String?])>((Loaded(nil), []))

        var previousValues: [String?] { state.withLock { $0.previous } }

        func setResult(_ next: Loaded<String>) {
            state.withLock { $0.next = next }
        }

        func load(_ old: String?) -> Loaded<String> {
            state.withLock { state in
                state.previous.append(old)
                return state.next
            }
        }
    }

    private func withCaches(
        _ kind: LoadingFixture.Kind,
        _ options: CacheOptions = .reloadable(),
        _ body: ([Cache<Int, String>], Source, LoadingFixture) async throws -> Void
    ) async throws {
        let source = Source()
        let isStrict = kind == .strict
        try await withCluster(of: isStrict ? 3 : 2, configure: { $0.minimumPeers = isStrict ? 2 : nil }) { peers in
            var options = options
            options.nearFor = .zero
            if isStrict {
                options = options.applied(to: .strict)
            }
            let caches = peers.map {
                $0.cache("c", key: Int.self, value: String.self, codec: .utf8, options: options) { _, old in source.load(old) }
            }
            try await eventually("all slots are available") { peers.allSatisfy { $0.readiness.isReady && $0.snapshot().slotsSilent == 0 } }
            try await body(caches, source, LoadingFixture(peers: peers, caches: caches, source: TestSource()))
        }
    }

    @Test(arguments: LoadingFixture.Kind.allCases) func loaderSetsTheTTL(kind: LoadingFixture.Kind) async throws {
        try await withCaches(kind, CacheOptions.reloadable(ttl: .seconds(3_600))) { caches, source, _ in
            source.setResult(Loaded("short", ttl: .seconds(60)))
            for cache in caches {
                try await cache.expect(1, "short")
            }
            let remaining = try #require(try await caches[0].explain(1).ttlLeftMilliseconds)
            #expect(1...60_000 ~= remaining)
            // The loader's TTL also applies to a cached absence.
            source.setResult(Loaded(nil, ttl: .seconds(60)))
            for cache in caches {
                try await cache.expect(2, nil)
            }
            #expect(source.previousValues == [nil, nil])
            source.setResult(Loaded(nil))
            for cache in caches {
                try await cache.expect(3, nil)
            }
            #expect(source.previousValues.count == 2 + caches.count)
        }
    }

    @Test(arguments: LoadingFixture.Kind.allCases) func loaderReceivesTheExpiredValue(kind: LoadingFixture.Kind) async throws {
        try await withCaches(kind, CacheOptions.reloadable(ttl: .seconds(60)).with(staleFor: .seconds(60))) { caches, source, fixture in
            source.setResult(Loaded("new"))
            for key in 0..<4 {
                fixture.storeOnAllPeers("old", key, secondsAgo: 90)
            }
            try await caches[0].expect(0, "new")
            #expect(source.previousValues == ["old"])
            // A removed value is not passed to the loader.
            try await caches[1].remove(1)
            try await caches[0].expect(1, "new")
            try await caches[1].removeAll()
            try await caches[0].expect(2, "new")
            #expect(source.previousValues == ["old", nil, nil])
        }
    }

    @Test(arguments: LoadingFixture.Kind.allCases) func refreshingLoaderReceivesTheCurrentValue(kind: LoadingFixture.Kind) async throws {
        try await withCaches(kind, CacheOptions.reloadable(ttl: .seconds(60)).with(refreshAt: 0.5)) { caches, source, fixture in
            source.setResult(Loaded("new"))
            fixture.storeOnAllPeers("fresh", secondsAgo: 50)
            try await eventually("the value is refreshed") { try await caches[0].get(1) == "new" }
            #expect(source.previousValues == ["fresh"])
        }
    }

    @Test(arguments: LoadingFixture.Kind.allCases) func unstoredValueIsReturnedButNotCached(kind: LoadingFixture.Kind) async throws {
        try await withCaches(kind, CacheOptions.reloadable(ttl: .seconds(60)).with(staleFor: .seconds(60))) { caches, source, fixture in
            fixture.storeOnAllPeers("old", secondsAgo: 90)
            source.setResult(Loaded("partial", isStored: false))
            for cache in caches {
                try await cache.expect(1, "partial")
            }
            source.setResult(Loaded(nil, isStored: false))
            for cache in caches {
                try await cache.expect(1, nil)
            }
            #expect(source.previousValues == Array(repeating: "old", count: 2 * caches.count), "the cached entry is unchanged")
        }
    }

    /// The loader returns the previous value, as it would after a "Not Modified" response.
    @Test(arguments: LoadingFixture.Kind.allCases) func anUnchangedValueKeepsItsTags(kind: LoadingFixture.Kind) async throws {
        try await withCaches(kind, CacheOptions.reloadable(ttl: .seconds(60)).with(staleFor: .seconds(60))) { caches, source, _ in
            for key in 0..<4 {
                source.setResult(Loaded("page", ttl: .milliseconds(100), tags: ["t"]))
                try await caches[0].expect(key, "page")
                source.setResult(Loaded("page"))
                try await eventually("the value is reloaded") {
                    try await caches[0].get(key) == "page" && source.previousValues.last == "page"
                }
                try await caches[1].removeAll(tagged: "t")
                source.setResult(Loaded("new"))
                for cache in caches {
                    try await cache.expect(key, "new")
                }
            }
        }
    }

    /// With `getOrLoad`, an unchanged value also keeps its tags, whichever peer owns the key. A changed value has only the tags that the
    /// closure returns.
    @Test func unchangedValueFromGetOrLoadKeepsItsTags() async throws {
        try await LoadingFixture.with(.fast, hasLoader: false) { fixture in
            let cache = fixture.caches[0]
            for key in 0..<6 {
                _ = try await cache.getOrLoad(key) { _ in Loaded("page", ttl: .milliseconds(100), tags: ["t"]) }
                let value = key.isMultiple(of: 2) ? "page" : "changed"
                try await eventually("the value is reloaded") {
                    var isReplaced = false
                    _ = try await cache.getOrLoad(key) { old in
                        isReplaced = old == "page"
                        return Loaded(value)
                    }
                    return isReplaced
                }
            }
            try await cache.removeAll(tagged: "t")
            for key in 0..<6 {
                try await fixture.expect(key.isMultiple(of: 2) ? nil : "changed", key)
            }
        }
    }
}
