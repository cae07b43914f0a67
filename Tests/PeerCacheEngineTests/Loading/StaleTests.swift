import PeerCacheCore
import PeerCacheTransport
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport
import PeerCacheTestTraits

/// Tests what a read returns if the loader succeeds, is slow or fails, or if there is no loader. The cases follow the table in
/// `loaders.md`.
@Suite(.simulated) struct StaleTests {
    typealias Fixture = LoadingFixture
    typealias Kind = LoadingFixture.Kind

    @Test(arguments: Kind.allCases) func freshValueIsReturnedWithoutLoading(kind: Kind) async throws {
        try await Fixture.with(kind) { fixture in
            fixture.storeOnAllPeers("fresh", secondsAgo: 30)
            for answer in [TestSource.Behavior.value("new"), .failure, .hang] {
                fixture.source.answers(answer)
                try await fixture.expect("fresh")
            }
            #expect(fixture.source.loads == 0)
        }
    }

    @Test(arguments: Kind.allCases) func staleValueIsServedIfLoaderFails(kind: Kind) async throws {
        try await Fixture.with(kind) { fixture in
            for key in 0..<10 {
                fixture.storeOnAllPeers("old", key, secondsAgo: 90)
            }
            fixture.source.answers(.value("new"))
            try await fixture.expect("new", 0)
            fixture.source.answers(.failure)
            let before = fixture.source.loads
            for _ in 0..<3 {
                try await fixture.expect("old")
            }
            // The backoff lasts one second, so a slow machine may see more than one load.
            #expect(fixture.source.loads - before <= 3, "loads back off after a failure")
            let many = try await fixture.caches[0].getMany(1..<10)
            #expect(many.count == 9)
            #expect(many.allSatisfy { $0.value == "old" })
            #expect(fixture.caches.reduce(0) { $0 + $1.untyped.statistics.counters.value(.expiredHits) } >= 9)
            fixture.storeOnAllPeers("older still", 20, secondsAgo: 121)
            await fixture.expectFailure(20)
            // A removed value is never served stale.
            try await fixture.caches[1].remove(1)
            await fixture.expectFailure()
            try await fixture.caches[0].removeAll()
            await fixture.expectFailure(2)
            fixture.source.answers(.value("new"))
            try await fixture.expect("new", 3)
        }
    }

    /// The backoff after a failed load does not extend the stale window.
    @Test(arguments: Kind.allCases) func staleValueIsNotServedAfterStaleFor(kind: Kind) async throws {
        try await Fixture.with(kind) { fixture in
            fixture.source.answers(.failure)
            fixture.storeOnAllPeers("old", secondsAgo: 118)
            try await fixture.expect("old")
            try await eventually("the stale window ends") {
                for cache in fixture.caches {
                    do {
                        _ = try await cache.get(1)
                    } catch {
                        continue
                    }
                    return false
                }
                return true
            }
        }
    }

    @Test(arguments: Kind.allCases) func staleValueIsServedAfterSoftTimeout(kind: Kind) async throws {
        try await Fixture.with(kind, { $0.softTimeout = .milliseconds(20) }) { fixture in
            fixture.source.answers(.hang)
            fixture.storeOnAllPeers("old", secondsAgo: 90)
            for _ in 0..<3 {
                try await fixture.expect("old")
            }
            #expect(fixture.source.loads == 1, "all reads share one load")
            // All reads have returned, but the load still completes and its result is stored.
            fixture.source.answers(.value("new"))
            try await eventually("the loaded value is stored") { try await fixture.caches[0].get(1) == "new" }
            try await fixture.expect("new")
            #expect(fixture.source.loads == 1)
            // Without a stale value, the read waits for the loader.
            fixture.source.answers(.hang)
            let reader = Task { try await fixture.caches[0].get(2) }
            try await eventually("the load starts") { fixture.source.loads == 2 }
            try await ClusterClock.sleep(for: .milliseconds(50))
            fixture.source.answers(.value("late"))
            #expect(try await reader.value == "late")
        }
    }

    /// A read returns the stale value, and its load continues in the background. The test removes the key while that load is running.
    @Test(arguments: Kind.allCases) func removalDiscardsResultOfRunningRefresh(kind: Kind) async throws {
        try await Fixture.with(kind, { $0.softTimeout = .zero }) { fixture in
            fixture.source.answers(.hang)
            fixture.storeOnAllPeers("old", secondsAgo: 90)
            try await fixture.expect("old")
            try await eventually("the load starts") { fixture.source.loads == 1 }
            try await fixture.caches[1].remove(1)
            fixture.source.answers(.value("from before"))
            try await eventually("the load has ended") { fixture.peers.allSatisfy { $0.snapshot().caches["c"]?.loadsRunning == 0 } }
            #expect(
                fixture.caches.allSatisfy { $0.untyped.entries.storedValue($0.untyped.descriptor.key(1.keyBytes), orExpired: true) == nil }
            )
            fixture.source.answers(.value("new"))
            try await fixture.expect("new")
        }
    }

    @Test(arguments: Kind.allCases) func valueIsRefreshedBeforeItExpires(kind: Kind) async throws {
        try await Fixture.with(
            kind,
            {
                $0.refreshAt = 0.5
                $0.staleFor = .zero
            }
        ) { fixture in
            fixture.source.answers(.hang)
            fixture.storeOnAllPeers("fresh", secondsAgo: 50)
            for _ in 0..<3 {
                try await fixture.expect("fresh")
            }
            try await eventually("the refresh starts while the value is fresh") { fixture.source.loads > 0 }
            for _ in 0..<3 {
                try await fixture.expect("fresh")
            }
            #expect(fixture.source.loads == 1)
            fixture.source.answers(.value("new"))
            try await eventually("the value is replaced") { try await fixture.caches[0].get(1) == "new" }
            #expect(fixture.source.loads == 1)
            // If the refresh fails, the value is kept and further refreshes back off.
            fixture.source.answers(.failure)
            fixture.storeOnAllPeers("fresh", 2, secondsAgo: 50)
            for _ in 0..<20 {
                try await fixture.expect("fresh", 2)
            }
            try await eventually("a refresh is attempted") { fixture.source.loads > 1 }
            #expect(fixture.source.loads < 10)
            // If the data source no longer has the value, the refresh removes it.
            fixture.source.answers(.value(nil))
            fixture.storeOnAllPeers("gone", 3, secondsAgo: 50)
            try await eventually("the value is removed") { try await fixture.caches[0].get(3) == nil }
        }
    }

    @Test(arguments: Kind.allCases) func absenceIsCached(kind: Kind) async throws {
        try await Fixture.with(kind, { $0.absentFor = .seconds(60) }) { fixture in
            try await fixture.expect(nil)
            fixture.source.answers(.failure)
            for _ in 0..<3 {
                try await fixture.expect(nil)
            }
            #expect(try await fixture.caches[0].getMany([1]).isEmpty)
            #expect(fixture.source.loads == 1)
            try await fixture.caches[1].set(1, "new")
            try await fixture.expect("new")
            try await fixture.caches[1].remove(1)
            await fixture.expectFailure()
            // If the loader returns `nil`, the stale value is removed.
            fixture.source.answers(.value(nil))
            fixture.storeOnAllPeers("old", 2, secondsAgo: 90)
            try await fixture.expect(nil, 2)
            fixture.source.answers(.failure)
            try await fixture.expect(nil, 2)
        }
    }

    @Test(arguments: Kind.allCases) func expiredValueIsAMissWithoutLoader(kind: Kind) async throws {
        try await Fixture.with(kind, hasLoader: false) { fixture in
            fixture.storeOnAllPeers("old", secondsAgo: 90)
            try await fixture.expect(nil)
            #expect(fixture.caches.allSatisfy { $0.peek(1) == nil })
            #expect(try await fixture.caches[0].getMany([1]).isEmpty)
        }
    }

    /// A deploy replaces the peers one by one while the data source is down.
    @Test(arguments: [10, 100_000]) func expiredValuesSurviveADeploy(bytes: Int) async throws {
        let value = String(repeating: "x", count: bytes)
        let source = TestSource()
        source.answers(.failure)
        let options = CacheOptions.reloadable(ttl: .seconds(60)).with(nearFor: .zero, staleFor: .seconds(600))
        func cache(_ peer: CachePeer) -> Cache<Int, String> {
            peer.cache("c", key: Int.self, value: String.self, options: options) { _ in try await source.load() }
        }
        try await withCluster(of: 1) { peers in
            let first = cache(peers[0])
            for key in 0..<20 {
                LoadingFixture(peers: peers, caches: [first], source: source).storeOnAllPeers(value, key, secondsAgo: 90)
            }
            let next = try CachePeer(configuration: testConfiguration(seeds: [try #require(peers[0].address)]))
            let second = cache(next)
            try await withGracefulShutdown(next) {
                try await eventually("the new peer has joined") { next.readiness.isReady && next.snapshot().memberCount == 2 }
                for key in 0..<20 {
                    #expect(try await second.get(key) == value)
                }
                try await eventually("the new peer stores the expired values") {
                    (0..<20).allSatisfy {
                        second.untyped.entries.storedValue(second.untyped.descriptor.key($0.keyBytes), orExpired: true) != nil
                    }
                }
            }
        }
    }

    @Test func loadedValueWithOlderSourceVersionIsIgnored() async throws {
        struct Row: Codable, Sendable, Equatable {
            var version: UInt64
        }
        let row = Lock(Row(version: 5))
        try await withCluster(of: 1) { peers in
            let cache = peers[0].cache(
                "rows",
                key: Int.self,
                value: Row.self,
                codec: .json.versioned { $0.version },
                options: .reloadable(ttl: .milliseconds(64)).with(nearFor: .zero, staleFor: .seconds(60))
            ) { _ in row.withLock { $0 } }
            #expect(try await cache.get(1) == Row(version: 5))
            row.withLock { $0.version = 4 }
            try await ClusterClock.sleep(for: .milliseconds(130))
            #expect(try await cache.get(1) == Row(version: 5), "an older source version counts as a failed load")
            row.withLock { $0.version = 6 }
            try await eventually("the newer version is loaded") { try await cache.get(1) == Row(version: 6) }
        }
    }

    @Test func outOfRangeOptionsAreRejected() async throws {
        let impossible: [CacheOptions] = [
            .reloadable().with(refreshAt: 1), .reloadable().with(refreshAt: -0.1), .reloadable().with(refreshAt: .nan),
            .reloadable().with(staleFor: .seconds(-1)),
            .reloadable().with(staleFor: .seconds(400 * 86_400)), .reloadable().with(softTimeout: .seconds(-1)),
            .reloadable().with(absentFor: .seconds(-1)),
        ]
        for options in impossible {
            let peer = try CachePeer(configuration: testConfiguration())
            let cache = peer.cache("c", key: Int.self, value: String.self, options: options)
            try await expectError(.invalidConfiguration) { _ = try await cache.get(1) }
        }
    }
}
