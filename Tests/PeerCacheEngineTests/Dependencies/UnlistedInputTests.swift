import PeerCacheCore
import PeerCacheTestTraits
import PeerCacheTesting
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport

/// Tests values that are built from a cache that `dependsOn` does not list.
@Suite(.simulated, .timeLimit(.minutes(3))) struct UnlistedInputTests {
    private typealias Strings = Cache<Int, String>

    enum Build: CaseIterable {
        case loader
        case batchLoader
        case closure
    }

    private let rows = Rows()
    private let builds = Rows()

    private func products(_ peer: CachePeer) -> Strings {
        peer.cache("products", key: Int.self, value: String.self, options: .reloadable()) { [rows] in rows[$0] ?? "old" }
    }

    private func render(_ id: Int, from products: Strings) async throws -> String? {
        _ = builds.query(id)
        return try await products.get(id)
    }

    private func pages(_ peer: CachePeer, _ build: Build = .loader, options: CacheOptions = .reloadable()) -> Strings {
        let products = products(peer)
        switch build {
        case .loader:
            return peer.cache("pages", key: Int.self, value: String.self, options: options) { try await render($0, from: products) }
        case .batchLoader:
            return peer.cache("pages", key: Int.self, value: String.self, codec: .utf8, options: options, batch: 1) { ids in
                [ids[0]: Loaded(try await render(ids[0], from: products))]
            }
        case .closure:
            return peer.cache("pages", key: Int.self, value: String.self, options: options)
        }
    }

    private func change(_ id: Int, to row: String, on peer: CachePeer) async {
        rows.set(id, row)
        await products(peer).invalidate(id)
    }

    @Test(arguments: Build.allCases, [1, 2, 3]) func changeRemovesOnlyTheValuesBuiltFromIt(build: Build, peerCount: Int) async throws {
        try await withTestCluster(peerCount, prepare: { _ = pages($0, build) }) { cluster in
            let cache = pages(cluster.peers[0], build)
            let input = products(cluster.peers[0])
            func page(_ id: Int) async throws -> String? {
                guard build == .closure else { return try await cache.get(id) }
                return try await cache.getOrLoad(id) { try await render(id, from: input) }
            }
            for id in 1...2 {
                let first = try await page(id)
                #expect(first == "old")
            }

            await change(1, to: "new", on: cluster.peers[peerCount - 1])
            #expect(try await page(1) == "new")
            #expect(try await page(2) == "old")
            #expect(builds.queries == 3)
        }
    }

    @Test func inputNextToAListedOneIsRecorded() async throws {
        let peer = try CachePeer.alone()
        let ratings = peer.cache("ratings", key: Int.self, value: String.self, options: .reloadable())
        let cache = pages(peer, options: .reloadable().with(dependsOn: [ratings]))
        try await cache.expect(1, "old")
        await change(1, to: "new", on: peer)
        try await cache.expect(1, "new")
    }

    @Test func cacheOnlyValueOutlivesTheCacheThatItWasBuiltFrom() async throws {
        let peer = try CachePeer.alone()
        let input = products(peer)
        let carts = peer.cache("carts", key: Int.self, value: String.self, options: .cacheOnly())
        _ = try await carts.getOrLoad(1) { try await input.get(1) }
        try await carts.update(1) { $0?.append(" and more") }
        await change(1, to: "new", on: peer)
        try await carts.expect(1, "old and more")
    }

    @Test(arguments: [Build.loader, .batchLoader], [1, 2])
    func cacheOnlyLoaderThatReadsAnUnlistedCacheThrows(build: Build, peerCount: Int) async throws {
        try await withTestCluster(peerCount, prepare: { _ = pages($0, build, options: .cacheOnly()) }) { cluster in
            for (id, peer) in cluster.peers.enumerated() {
                let cache = pages(peer, build, options: .cacheOnly())
                let error = try await expectError(.invalidConfiguration) { _ = try await cache.get(id) }
                #expect(error?.message.contains("\"products\"") == true)
                #expect(try await cache.getIfPresent(id) == nil)
            }
        }
    }

    @Test func strictLoaderThatReadsAnotherCacheThrows() async throws {
        let prepare = { @Sendable (peer: CachePeer) in _ = pages(peer, options: .strict) }
        try await withTestCluster(3, configure: { $0.minimumPeers = 2 }, prepare: prepare) { cluster in
            let cache = pages(cluster.peers[0], options: .strict)
            let error = try await expectError(.invalidConfiguration) { _ = try await cache.get(1) }
            #expect(error?.message.contains("is strict") == true)
            #expect(try await cache.getIfPresent(1) == nil)
        }
    }

    @Test(arguments: [1, 2, 3]) func writeToACodableStoreRemovesTheValuesBuiltFromIt(peerCount: Int) async throws {
        let make = { @Sendable (peer: CachePeer) -> (store: CodableStore, pages: Strings) in
            let store = CodableStore(peer)
            let pages = peer.cache("pages", key: Int.self, value: String.self) { id in
                try await store.get("\(id)", as: String.self) ?? "missing"
            }
            return (store, pages)
        }
        try await withTestCluster(peerCount, prepare: { _ = make($0) }) { cluster in
            let cache = make(cluster.peers[0]).pages
            let store = make(cluster.peers[peerCount - 1]).store
            try await cache.expect(1, "missing")
            for value in ["old", "new"] {
                try await store.set("1", value)
                try await cache.expect(1, value)
            }
            try await store.set("2", "unrelated")
            #expect(try await cache.getIfPresent(1) == "new")
        }
    }

    @Test func cacheOnlyValueOutlivesTheCodableStoreThatItWasBuiltFrom() async throws {
        let peer = try CachePeer.alone()
        let store = CodableStore(peer)
        let carts = peer.cache("carts", key: Int.self, value: String.self, options: .cacheOnly())
        try await store.set("currency", "old")
        _ = try await carts.getOrLoad(1) { try await store.get("currency", as: String.self) }
        try await store.set("currency", "new")
        try await carts.expect(1, "old")
    }

    @Test func cacheOnlyLoaderFollowsAListedCache() async throws {
        let peer = try CachePeer.alone()
        let cache = pages(peer, options: .cacheOnly().with(dependsOn: [products(peer)]))
        try await cache.expect(1, "old")
        await change(1, to: "new", on: peer)
        try await cache.expect(1, "new")
    }

    @Test func batchesShrinkOnceTheirLoaderHasReadAnotherCache() async throws {
        let peer = try CachePeer.alone()
        let input = products(peer)
        let sizes = Lock<[Int]>([])
        let cache = peer.cache("pages", key: Int.self, value: String.self, codec: .utf8, batch: 500) { ids in
            sizes.withLock { $0.append(ids.count) }
            return try await input.getMany(ids).mapValues { Loaded($0) }
        }
        _ = try await cache.getMany(0..<100)
        #expect(sizes.withLock { $0 } == [100])
        _ = try await cache.getMany(100..<200)
        #expect(sizes.withLock { $0.sorted() } == [40, 60, 100])
    }

    @Test func readInADetachedTaskAddsNoDependency() async throws {
        let peer = try CachePeer.alone()
        let input = products(peer)
        let cache = peer.cache("pages", key: Int.self, value: String.self) { id in
            try await Task.detached { try await input.get(id) }.value
        }
        try await cache.expect(1, "old")
        await change(1, to: "new", on: peer)
        try await cache.expect(1, "old")
    }

    @Test func valueWithMoreInputCachesThanPeersAcceptIsNotStored() async throws {
        let peer = try CachePeer.alone()
        let inputs = (0...32).map { number in peer.cache("input-\(number)", key: Int.self, value: String.self) { _ in "input" } }
        let cache = peer.cache("pages", key: Int.self, value: String.self) { try await inputs[$0].get(0) }
        for id in inputs.indices {
            try await cache.expect(id, "input")
        }
        #expect(try await cache.getIfPresent(31) == "input")
        #expect(try await cache.getIfPresent(32) == nil)
    }

    @Test func peerThatJoinsLaterLearnsTheDependency() async throws {
        try await withTestCluster(2, prepare: { _ = pages($0) }) { cluster in
            try await pages(cluster.peers[0]).expect(1, "old")
            try await pages(cluster.peers[0]).expect(2, "old")
            let new = try await cluster.join()
            await change(1, to: "new", on: new)
            try await pages(new).expect(1, "new")
            try await pages(new).expect(2, "old")
            #expect(builds.queries == 3)
        }
    }

    /// No remaining instance has run the loader, so none of them tells the last one about the dependency.
    @Test(arguments: [false, true]) func valuesDoNotOutlastTheOnlyInstanceThatKnewTheirInput(isKilled: Bool) async throws {
        try await withTestCluster(3, prepare: { _ = pages($0) }) { cluster in
            let builder = cluster.peers[0]
            let survivor = cluster.peers[1]
            let cached = try await pages(builder).getMany(0..<10)
            try #require(cached.count == 10)
            if isKilled {
                try await cluster.kill(builder)
            } else {
                try await cluster.stop(builder)
            }
            try await cluster.settle()
            try await ClusterClock.sleep(for: .seconds(1))

            let new = try await cluster.join()
            for id in 0..<10 {
                await change(id, to: "new", on: new)
            }
            for id in 0..<10 {
                try await pages(survivor).expect(id, "new")
            }
        }
    }

    @Test func valuesSurviveADeployWhoseInstancesRunTheLoader() async throws {
        try await withTestCluster(2, prepare: { _ = pages($0) }) { cluster in
            let oldPeers = cluster.peers
            try await pages(oldPeers[0]).expect(0, "old")
            for (index, old) in oldPeers.enumerated() {
                let new = try await cluster.join()
                try await pages(new).expect(index + 1, "old")
                try await cluster.stop(old)
            }
            try await ClusterClock.sleep(for: .seconds(1))
            #expect(try await pages(cluster.peers[0]).getIfPresent(0) == "old")
        }
    }
}
