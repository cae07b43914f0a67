import PeerCacheTesting
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport
import PeerCacheTestTraits

/// Tests `getIfPresent`, which queries the key's owner but never loads.
@Suite(.simulated, .timeLimit(.minutes(2))) struct GetIfPresentTests {
    typealias Kind = LoadingFixture.Kind

    private func expect(
        _ value: String?,
        _ key: Int,
        _ fixture: LoadingFixture,
        sourceLocation: SourceLocation = #_sourceLocation
    )
        async throws
    {
        for cache in fixture.caches {
            let found = try await cache.getIfPresent(key)
            #expect(found == value, "key \(key)", sourceLocation: sourceLocation)
        }
    }

    @Test(arguments: Kind.allCases) func returnsOnlyCachedValues(kind: Kind) async throws {
        try await LoadingFixture.with(kind) { fixture in
            fixture.source.answers(.value("loaded"))
            for key in 0..<8 {
                try await expect(nil, key, fixture)
            }
            #expect(fixture.source.loads == 0)
            for key in 0..<8 {
                #expect(try await fixture.caches[key % 2].get(key) == "loaded")
                try await expect("loaded", key, fixture)
                try await fixture.caches[1].set(key, "set")
                try await expect("set", key, fixture)
                try await fixture.caches[0].remove(key)
                try await expect(nil, key, fixture)
                // This entry has expired and is kept only as a fallback for a failing loader.
                fixture.storeOnAllPeers("old", key + 100, secondsAgo: 90)
                try await expect(nil, key + 100, fixture)
            }
            #expect(fixture.source.loads == 8)
        }
    }

    @Test(arguments: Kind.allCases) func neitherStartsNorWaitsForALoad(kind: Kind) async throws {
        try await LoadingFixture.with(kind, { $0.refreshAt = 0.1 }) { fixture in
            // From here on, any load hangs.
            fixture.source.answers(.hang)
            for key in 0..<8 {
                fixture.storeOnAllPeers("due", key, secondsAgo: 50)
                try await expect("due", key, fixture)
            }
            #expect(fixture.source.loads == 0)
            #expect(fixture.caches.allSatisfy { $0.untyped.loadsRunning == 0 })
            let reader = Task { try await fixture.caches[0].get(50) }
            try await eventually("the loader is running") { fixture.source.loads == 1 }
            try await expect(nil, 50, fixture)
            fixture.source.answers(.value("loaded"))
            #expect(try await reader.value == "loaded")
        }
    }

    /// A read must not wait for the key's update lock. Otherwise, a steady stream of reads would keep the key's update queue from being
    /// freed.
    @Test func readersDoNotQueueWithUpdates() async throws {
        try await withTestCluster(2) { cluster in
            let caches = cluster.peers.map { $0.cache("c", key: Int.self, value: Int.self, options: .reloadable()) }
            try await cluster.settle()
            try await caches[0].set(1, 1)
            let key = caches[0].untyped.descriptor.key(1.keyBytes)
            let id = caches[0].untyped.cluster.table.routing.owner(key.hash)
            let queue = try #require(caches.first { $0.untyped.cluster.me == id }).untyped.owner.updateQueue
            let first = await queue.acquireUpdateLock(key.bytes, isWanted: true)
            for cache in caches {
                #expect(try await cache.getIfPresent(1) == 1)
            }
            queue.release(key.bytes, first)
            #expect(await queue.acquireUpdateLock(key.bytes, isWanted: true) == first + 1)
        }
    }

    @Test func replicasServeReadsAfterTheOwnerIsKilled() async throws {
        let source = TestSource()
        let options = CacheOptions.cacheOnly().with(nearFor: .zero)
        let make: @Sendable (CachePeer) -> Cache<Int, String> = { peer in
            peer.cache("c", key: Int.self, value: String.self, options: options) { _ in try await source.load() }
        }
        try await withTestCluster(3, prepare: { _ = make($0) }) { cluster in
            for key in 0..<30 {
                try await make(cluster.peers[0]).set(key, "\(key)")
            }
            try await cluster.kill(cluster.peers[0])
            for peer in cluster.peers {
                for key in 0..<30 {
                    #expect(try await make(peer).getIfPresent(key) == "\(key)")
                }
            }
            #expect(source.loads == 0)
        }
    }
}
