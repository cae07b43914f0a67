import PeerCacheCore
import PeerCacheTestRuntime
import PeerCacheTestTraits
import PeerCacheTesting
import PeerCacheTransport
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport

/// Tests `invalidateAll()`, and `invalidate` with sequences of keys.
@Suite(.simulated, .timeLimit(.minutes(2))) struct InvalidateManyTests {
    /// A key that is also a sequence of other keys.
    private struct Folder: RawRepresentable, CacheKey, Sequence {
        var rawValue: Int

        func makeIterator() -> IndexingIterator<[Folder]> {
            [Folder(rawValue: rawValue + 1)].makeIterator()
        }
    }

    private static let keys = 0..<12
    private static let manyKeys = Array(0..<5_000)

    @Test func invalidateAcceptsAnySequence() async throws {
        let peer = try CachePeer.alone()
        let cache = peer.cache("c", key: Int.self, value: String.self, options: .reloadable())
        for key in 0..<7 {
            try await cache.set(key, "old")
        }
        await cache.invalidate(0..<2)
        await cache.invalidate(Set([2, 3]))
        await cache.invalidate([4, 5])
        await cache.invalidate([])
        #expect(try await cache.getMany(0..<7) == [6: "old"])
        await cache.invalidateAll()
        try await cache.expect(6, nil)
    }

    @Test func invalidateOfManyKeysWaitsForAllOfThem() async throws {
        try await withManyStoredKeys(versions: [1, 1]) { writer, keys in
            await writer.invalidate(keys)
        }
    }

    @Test func removeManyWaitsUntilOtherVersionsHaveDroppedAllKeys() async throws {
        try await withManyStoredKeys(versions: [1, 2]) { writer, keys in
            try await writer.removeMany(keys)
        }
    }

    @Test func invalidateOfManyKeysDoesNotWaitForAPausedOwner() async throws {
        let requestTimeout = Duration.seconds(1)
        try await withTestCluster(3, configure: { $0.requestTimeout = requestTimeout }) { cluster in
            let caches = cluster.peers.map { $0.cache("c", key: Int.self, value: String.self, options: .reloadable(ttl: .minutes(5))) }
            try await cluster.settle()
            try await caches[0].setMany(Dictionary(uniqueKeysWithValues: Self.manyKeys.map { ($0, "old") }))
            try await cluster.pause(cluster.peers[2])

            let start = ClusterClock.monotonicNow
            await caches[0].invalidate(Self.manyKeys)
            #expect(ClusterClock.monotonicNow < start + cluster.peers[0].cluster.callTimeout * 2)

            try await cluster.resume(cluster.peers[2])
            try await eventually("the retries have ended") { caches[0].untyped.fences.pendingRemovals.isIdle }
            #expect(try await caches[2].getMany(Self.manyKeys).count == 0)
        }
    }

    @Test func invalidateOfManyKeysWaitsOnlyOnceForThePeerToStart() async throws {
        let peer = try CachePeer(configuration: CachePeerConfiguration(cluster: "never-started"))
        let cache = peer.cache("c", key: Int.self, value: String.self, options: .reloadable(ttl: .minutes(5)))

        let start = ClusterClock.monotonicNow
        await cache.invalidate(Self.manyKeys)
        #expect(ClusterClock.monotonicNow < start + peer.cluster.callTimeout * 2)
        #expect(cache.untyped.fences.pendingRemovals.pendingCount == Self.manyKeys.count)
        await peer.stop()
    }

    /// Stores more keys than one request timeout suffices to invalidate, and checks that none is left when `remove` returns.
    private func withManyStoredKeys(versions: [CacheOptions.Version], remove: (Cache<Int, String>, [Int]) async throws -> Void) async throws
    {
        let runtime = try #require(CurrentRuntime.simulated as? TestRuntime)
        let keys = Self.manyKeys
        try await withTestCluster(2, configure: { $0.requestTimeout = .seconds(1) }) { cluster in
            let caches = zip(cluster.peers, versions).map { peer, version in
                var options = CacheOptions.reloadable(ttl: .minutes(5))
                options.version = version
                return peer.cache("c", key: Int.self, value: String.self, options: options)
            }
            try await cluster.settle()
            try await caches[1].setMany(Dictionary(uniqueKeysWithValues: keys.map { ($0, "old") }))
            runtime.setNetworkLatency(.milliseconds(10))

            try await remove(caches[0], keys)
            #expect(caches[0].untyped.fences.pendingRemovals.isIdle)
            #expect(try await caches[1].getMany(keys).count == 0)
        }
    }

    @Test func keyThatIsASequenceCountsAsOneKey() async throws {
        let peer = try CachePeer.alone()
        let folders = peer.cache("folders", key: Folder.self, value: String.self, options: .reloadable())
        try await folders.setMany([Folder(rawValue: 1): "parent", Folder(rawValue: 2): "child"])
        await folders.invalidate(Folder(rawValue: 1))
        try await folders.expect(Folder(rawValue: 1), nil)
        try await folders.expect(Folder(rawValue: 2), "child")

        let blobs = peer.cache("blobs", key: [UInt8].self, value: String.self, options: .reloadable())
        try await blobs.set([1, 2], "old")
        await blobs.invalidate([1, 2])
        try await blobs.expect([1, 2], nil)
    }

    @Test(arguments: [false, true]) func invalidateAllRetriesUntilMembersAcknowledge(isCancelled: Bool) async throws {
        let row = Lock("old")
        try await withTestCluster(3, configure: { $0.requestTimeout = .milliseconds(300) }) { cluster in
            let caches = cluster.peers.map { peer in
                peer.cache("c", key: Int.self, value: String.self) { _ in row.withLock { $0 } }
            }
            try await cluster.settle()
            for cache in caches {
                _ = try await cache.getMany(Self.keys)
            }
            try await cluster.pause(cluster.peers[2])
            row.withLock { $0 = "new" }
            await withTaskGroup(of: Void.self) { group in
                if isCancelled {
                    group.cancelAll()
                }
                group.addTask { await caches[0].invalidateAll() }
            }
            let pending = caches[0].untyped.fences.pendingRemovals
            #expect(!pending.isIdle)
            for key in Self.keys {
                try await caches[0].expect(key, "new")
            }
            try await cluster.resume(cluster.peers[2])
            try await eventually("all members have acknowledged") { pending.isIdle }
            for key in Self.keys {
                try await caches[2].expect(key, "new")
            }
        }
    }

    @Test func readAfterInvalidateAllDoesNotShareAnEarlierLocalLoad() async throws {
        let loads = Lock(0)
        try await withCluster(of: 1) { peers in
            let cache = peers[0].cache("c", key: Int.self, value: String.self) { (_: Int) async throws -> String? in
                loads.withLock { $0 += 1 }
                try await ClusterClock.sleep(for: .seconds(2))
                return "row"
            }
            let key = cache.untyped.descriptor.key(Int(1).keyBytes)
            async let earlier = cache.untyped.fallbackLoader.loadLocally(key)
            try await eventually("the first load has started") { loads.withLock { $0 } == 1 }
            await cache.invalidateAll()
            _ = try await cache.untyped.fallbackLoader.loadLocally(key)
            _ = try await earlier
        }
        let loadCount = loads.withLock { $0 }
        #expect(loadCount == 2)
    }
}
