import PeerCacheCore
import PeerCacheTestTraits
import PeerCacheTesting
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport

/// Tests that `getOrLoad` closures count towards `limits.loadsMax`.
@Suite(.simulated, .timeLimit(.minutes(2))) struct ClosureLimitTests {
    private typealias Pages = Cache<Int, String>

    private let query = HungQuery()

    private func pages(_ peer: CachePeer, _ options: CacheOptions = .reloadable()) -> Pages {
        peer.cache("pages", key: Int.self, value: String.self, options: options)
    }

    /// Calls `getOrLoad` for each key with a closure that hangs until `body` has returned.
    /// - Returns: The number of calls that have thrown `.overloaded`.
    @discardableResult
    private func withHungClosures(for keys: Range<Int>, in cache: Pages, _ body: () async throws -> Void) async throws -> Int {
        try await withThrowingTaskGroup(of: Bool.self) { group in
            defer { query.end() }
            for key in keys {
                group.addTask {
                    do {
                        _ = try await cache.getOrLoad(key) {
                            await query.run()
                            return "page"
                        }
                        return false
                    } catch let error as PeerCacheError where error.code == .overloaded {
                        return true
                    }
                }
            }
            try await ClusterClock.sleep(for: .milliseconds(500))
            try await body()
            query.end()
            return try await group.reduce(0) { $0 + ($1 ? 1 : 0) }
        }
    }

    @Test(arguments: [1, 2, 4]) func closuresBeyondTheLimitThrowOverloaded(peerCount: Int) async throws {
        try await withTestCluster(peerCount, configure: { $0.limits.loadsMax = 4 }, prepare: { _ = pages($0) }) { cluster in
            let cache = pages(cluster.peers[0])
            let refusedCount = try await withHungClosures(for: 0..<40, in: cache) {
                #expect(query.callCount == 4)
                #expect(cluster.peers[0].snapshot().loadersRunning == 4)
            }
            #expect(refusedCount == 36)
            #expect(cluster.peers[0].snapshot().caches["pages"]?.loadsRefused == 36)
            #expect(try await cache.getOrLoad(40) { "later" } == "later")
        }
    }

    @Test func closuresAndLoadersShareTheLimitBeyondLoadTimeout() async throws {
        try await withTestCluster(1, configure: { $0.limits.loadsMax = 2 }) { cluster in
            let cache = pages(cluster.peers[0], .reloadable().with(loadTimeout: .milliseconds(100)))
            let products = cluster.peers[0].cache("products", key: Int.self, value: String.self) { _ in "product" }
            try await withHungClosures(for: 0..<2, in: cache) {
                try await expectError(.overloaded) { _ = try await cache.getOrLoad(2) { "page" } }
                try await expectError(.overloaded) { _ = try await products.get(1) }
            }
            try await products.expect(1, "product")
        }
    }

    @Test func refusedClosureReturnsAnExpiredValue() async throws {
        try await withTestCluster(1, configure: { $0.limits.loadsMax = 1 }) { cluster in
            let options = CacheOptions.reloadable(ttl: .milliseconds(100)).with(loadTimeout: .milliseconds(100), staleFor: .hours(1))
            let cache = pages(cluster.peers[0], options)
            _ = try await cache.getOrLoad(9) { "old" }
            try await withHungClosures(for: 0..<1, in: cache) {
                let page = try await cache.getOrLoad(9) { "new" }
                #expect(page == "old")
            }
        }
    }

    @Test func closureCountsOnceWhileItsOwnerIsSick() async throws {
        try await withTestCluster(3, configure: { $0.limits.loadsMax = 1 }, prepare: { _ = pages($0) }) { cluster in
            let cache = pages(cluster.peers[0])
            let sick = cluster.peers[1]
            let key = try #require((0..<200).first { sick.cluster.routing.isOwned(cache.untyped.descriptor.hash($0.keyBytes)) })
            try await cluster.pause(sick)
            #expect(try await cache.getOrLoad(key) { "page" } == "page")
            try await cluster.resume(sick)
        }
    }
}
