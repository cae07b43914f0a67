import NIOCore
import PeerCacheCore
import PeerCacheStore
import PeerCacheTesting
import PeerCacheTransport
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport
import PeerCacheTestTraits

/// Tests cache reads inside loaders, and the task-local values that loaders see.
@Suite(.simulated, .timeLimit(.minutes(2))) struct NestedLoadTests {
    @TaskLocal static var tenant: String?

    // MARK: Near-cache entries

    /// Returns a cache in which key 1 has the value "new" at its owner. The near cache still has the value "old", as if the invalidation
    /// had not arrived yet.
    private func productsWithStaleNearEntry(_ peer: CachePeer) async throws -> Cache<Int, String> {
        let products = peer.cache(
            "products",
            key: Int.self,
            value: String.self,
            options: .reloadable().with(nearFor: .seconds(600), nearSampling: 0)
        )
        try await products.set(1, "old")
        try await products.expect(1, "old")
        _ = products.untyped.descriptor.key(1.keyBytes).withView { key in
            ByteBuffer(string: "new").withUnsafeReadableBytes {
                products.untyped.entries.apply(.value($0, ttl: nil, .explicit), to: key, stamp: peer.cluster.makeStamp(above: .zero))
            }
        }
        try #require(products.peek(1) == "old")
        return products
    }

    enum Read: CaseIterable {
        case get
        case getIfPresent
        case getMany
        case getOrLoad
        case peek
        case inChildTask

        func callAsFunction(_ cache: Cache<Int, String>) async throws -> String? {
            switch self {
            case .get:
                return try await cache.get(1)
            case .getIfPresent:
                return try await cache.getIfPresent(1)
            case .getMany:
                return try await cache.getMany([1])[1]
            case .getOrLoad:
                return try await cache.getOrLoad(1) { "unused" }
            case .peek:
                return cache.peek(1)
            case .inChildTask:
                return try await Task { try await cache.get(1) }.value
            }
        }
    }

    enum Loader: CaseIterable {
        case plain
        case batch
        case closure
        case everywhere
    }

    @Test(arguments: Loader.allCases, Read.allCases) func loadersBypassTheNearCache(loader: Loader, read: Read) async throws {
        let peer = try CachePeer.alone()
        let products = try await productsWithStaleNearEntry(peer)
        let page: String?
        switch loader {
        case .plain:
            page = try await peer.cache("pages", key: Int.self, value: String.self) { _ in try await read(products) }.get(1)
        case .batch:
            page = try await peer.cache("pages", key: Int.self, value: String.self, codec: .utf8, batch: 10) { _ in
                [1: Loaded(try await read(products))]
            }.get(1)
        case .closure:
            page = try await peer.cache("pages", key: Int.self, value: String.self, options: .reloadable()).getOrLoad(1) {
                try await read(products)
            }
        case .everywhere:
            let banner = peer.everywhere("banner", initially: "", refreshEvery: .seconds(60)) { try await read(products) ?? "" }
            try await eventually("the banner is loaded") { banner.age != nil }
            page = banner.value
        }
        #expect(page == "new")
        withExtendedLifetime(peer) {}
    }

    @Test func tasksOutsideOfARunningLoaderUseTheNearCache() async throws {
        let peer = try CachePeer.alone()
        let products = try await productsWithStaleNearEntry(peer)
        let source = TestSource()
        let pages = peer.cache("pages", key: Int.self, value: String.self, options: .reloadable())
        source.answers(.hang)
        let running = Task { try await pages.getOrLoad(1) { try await source.load() } }
        try await eventually("a loader runs") { source.loads == 1 }
        #expect(products.peek(1) == "old")

        let (signal, loaderEnded) = AsyncStream.makeStream(of: Void.self)
        var survivor: Task<String?, Never>?
        _ = try await pages.getOrLoad(2) {
            survivor = Task {
                for await _ in signal {}
                return products.peek(1)
            }
            return "page"
        }
        loaderEnded.finish()
        #expect(await survivor?.value == "old", "a task that outlives its loader is an ordinary reader")
        source.answers(.value("page"))
        _ = try await running.value
        withExtendedLifetime(peer) {}
    }

    // MARK: Task-local values

    @Test func onlyGetOrLoadSeesTheCallersTaskLocalValues() async throws {
        let peer = try CachePeer.alone()
        let plain = peer.cache("plain", key: Int.self, value: String.self) { _ in Self.tenant ?? "none" }
        let batch = peer.cache("batch", key: Int.self, value: String.self, codec: .utf8, batch: 10) { _ in
            [1: Loaded(Self.tenant ?? "none")]
        }
        let flags = peer.everywhere("flags", initially: "", refreshEvery: .seconds(60)) { Self.tenant ?? "none" }
        try await eventually("the flags are loaded") { flags.age != nil }
        try await Self.$tenant.withValue("north") {
            try await plain.expect(1, "none")
            try await batch.expect(1, "none")
            try await flags.reload()
            #expect(flags.value == "none")
            let own = try await plain.getOrLoad(2) { Self.tenant }
            #expect(own == "north")
        }
        withExtendedLifetime(peer) {}
    }

    private actor Renderer {
        var renders = 0

        func page(from cache: Cache<Int, String>) async throws -> String? {
            try await cache.getOrLoad(1) {
                self.preconditionIsolated()
                renders += 1
                return "page \(renders)"
            }
        }
    }

    @Test func getOrLoadRunsOnTheCallersActor() async throws {
        let peer = try CachePeer.alone()
        #expect(try await Renderer().page(from: peer.cache("pages", key: Int.self, value: String.self, options: .reloadable())) == "page 1")
        withExtendedLifetime(peer) {}
    }

    // MARK: Batch loaders that read their own cache

    /// Returns the expected value for `id`, which lists its ancestors. For example, the parent of 123 is 12, and 123 has the value
    /// "/1/12/123".
    private static func path(of id: Int) -> String {
        (id >= 10 ? path(of: id / 10) : "") + "/\(id)"
    }

    private func paths(
        on peer: CachePeer,
        _ options: CacheOptions,
        parents: @escaping @Sendable (Cache<Int, String>, [Int]) async throws -> [Int: String] = { try await $0.getMany($1) }
    ) -> Cache<Int, String> {
        let own = Lock<Cache<Int, String>?>(nil)
        let cache = peer.cache("paths", key: Int.self, value: String.self, codec: .utf8, options: options, batch: 100) { ids in
            let cache = try #require(own.withLock { $0 })
            let found = try await parents(cache, ids.filter { $0 >= 10 }.map { $0 / 10 })
            return Dictionary(uniqueKeysWithValues: ids.map { ($0, Loaded("\(found[$0 / 10] ?? "")/\($0)")) })
        }
        own.withLock { $0 = cache }
        return cache
    }

    private func expectPaths(_ ids: [Int], in cache: Cache<Int, String>) async throws {
        let found = try await cache.getMany(ids)
        #expect(found == Dictionary(uniqueKeysWithValues: ids.map { ($0, Self.path(of: $0)) }))
    }

    @Test(arguments: [Read.get, .getMany, .getOrLoad]) func parentAndChildShareABatch(read: Read) async throws {
        let peer = try CachePeer.alone()
        let cache = paths(on: peer, .reloadable().with(loadTimeout: .seconds(5))) { cache, ids in
            if read == .getMany {
                return try await cache.getMany(ids)
            }
            var found: [Int: String] = [:]
            for id in ids {
                found[id] = try await read == .get ? cache.get(id) : cache.getOrLoad(id) { Self.path(of: id) }
            }
            return found
        }
        try await expectPaths([4, 45, 456, 4567, 7], in: cache)
        #expect(try await cache.getIfPresent(45) == "/4/45")
        withExtendedLifetime(peer) {}
    }

    @Test(arguments: LoadingFixture.Kind.allCases) func batchesOfDifferentPeersReadEachOthersKeys(kind: LoadingFixture.Kind) async throws {
        try await LoadingFixture.withPeers(kind) { peers in
            let options = kind == .strict ? CacheOptions.strict : CacheOptions.reloadable()
            let caches = peers.map { paths(on: $0, options) }
            try await LoadingFixture.answers(peers)
            try await expectPaths(Array(1..<130), in: caches[0])
        }
    }

    @Test func batchLoaderReadsItsOwnCacheThroughAnotherCache() async throws {
        let peer = try CachePeer.alone()
        let own = Lock<Cache<Int, String>?>(nil)
        let aliases = peer.cache("aliases", key: Int.self, value: String.self) { try await own.withLock { $0 }?.get($0) }
        let cache = paths(on: peer, .reloadable().with(loadTimeout: .seconds(5))) { try await aliases.getMany($1) }
        own.withLock { $0 = cache }
        try await expectPaths([4, 45, 7], in: cache)
        withExtendedLifetime(peer) {}
    }

    @Test func parentsThatAreNotInTheBatchAreLoadedOnceAndStored() async throws {
        let peer = try CachePeer.alone()
        let calls = Lock(0)
        let cache = paths(on: peer, .reloadable()) { cache, ids in
            calls.withLock { $0 += 1 }
            return try await cache.getMany(ids)
        }
        try await cache.expect(123, "/1/12/123")
        #expect(calls.withLock { $0 } == 3)
        #expect(try await cache.getIfPresent(12) == "/1/12")
        withExtendedLifetime(peer) {}
    }

    @Test func parentsThatAreReadOneByOneAreLoadedOnce() async throws {
        let peer = try CachePeer.alone()
        let own = Lock<Cache<Int, String>?>(nil)
        let loads = Lock(0)
        let cache = peer.cache("tree", key: Int.self, value: String.self, codec: .utf8, batch: 100) { ids in
            let cache = try #require(own.withLock { $0 })
            loads.withLock { $0 += ids.count }
            var rows: [Int: Loaded<String>] = [:]
            for id in ids {
                let parent = id == 1 ? nil : try await cache.get(id / 2)
                rows[id] = Loaded((parent ?? "") + "/\(id)")
            }
            return rows
        }
        own.withLock { $0 = cache }
        let found = try await cache.getMany(1...100)
        #expect(found[100] == "/1/3/6/12/25/50/100")
        // If each key loaded all of its ancestors again, there would be 480 loads of ancestors.
        #expect(loads.withLock { $0 } <= 300)
        withExtendedLifetime(peer) {}
    }

    @Test func longDependencyChainSharesABatch() async throws {
        let peer = try CachePeer.alone()
        let own = Lock<Cache<Int, String>?>(nil)
        let cache = peer.cache("thread", key: Int.self, value: String.self, codec: .utf8, batch: 100) { ids in
            let cache = try #require(own.withLock { $0 })
            let earlier = try await cache.getMany(ids.filter { $0 > 1 }.map { $0 - 1 })
            return Dictionary(uniqueKeysWithValues: ids.map { ($0, Loaded((earlier[$0 - 1] ?? "") + "x")) })
        }
        own.withLock { $0 = cache }
        let found = try await cache.getMany(1...50)
        #expect(found[50]?.count == 50)
        withExtendedLifetime(peer) {}
    }

    @Test func keyThatDependsOnItselfTimesOut() async throws {
        let peer = try CachePeer.alone()
        let calls = Lock(0)
        let cache = paths(on: peer, .reloadable().with(loadTimeout: .milliseconds(500))) { cache, _ in
            calls.withLock { $0 += 1 }
            return try await cache.getMany([1])
        }
        try await expectError(.loadTimedOut) { _ = try await cache.get(1) }
        #expect(calls.withLock { $0 } < 100)
        try await eventually("all loads have ended") { peer.engine.batches.count == 0 }
    }
}
