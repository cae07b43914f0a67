import PeerCache
import PeerCacheTestTraits
import PeerCacheTesting
import Testing

/// Runs the samples in `loaders.md`.
@Suite(.parallel, .timeLimit(.minutes(2))) struct LoaderSampleTests {
    private struct Product: Codable, Equatable, Sendable {
        var name: String
    }

    private struct Row: Codable, Equatable, Sendable {
        var version: UInt64
    }

    private struct Page: Codable, Equatable, Sendable {
        var etag: String
    }

    private struct Outage: Error {}

    private actor Database {
        private var names = [7: "Lamp", 8: "Desk"]
        private var isDown = false
        private(set) var queryCount = 0

        func product(_ id: Int) throws -> Product? {
            try products([id])[id]
        }

        func products(_ ids: [Int]) throws -> [Int: Product] {
            guard !isDown else { throw Outage() }
            queryCount += 1
            return names.filter { ids.contains($0.key) }.mapValues(Product.init)
        }

        func row(_ id: Int) throws -> Row? { Row(version: 1) }
        func stop() { isDown = true }
    }

    private struct Client {
        enum Status { case ok, notModified, notFound }

        struct Response {
            var status: Status
            var page: Page?
            var maxAge = Duration.minutes(1)
            var isCacheable = true
        }

        func get(_ path: String, ifNoneMatch etag: String?) async throws -> Response {
            guard path != "/missing" else { return Response(status: .notFound) }
            guard etag == nil else { return Response(status: .notModified) }
            return Response(status: .ok, page: Page(etag: "a"), isCacheable: path != "/private")
        }
    }

    private let database = Database()
    private let client = Client()
    private let process: CacheProcess

    init() throws {
        process = try CacheProcess(cluster: "shop")
    }

    private func render(_ path: String, in language: String) async throws -> String {
        "\(path) in \(language)"
    }

    @Test func loaderRunsOnlyOnAMiss() async throws {
        let products = process.peer.cache("products", key: Int.self, value: Product.self, options: .reloadable(ttl: .minutes(5))) { id in
            try await database.product(id)  // Returns nil if there is no such row.
        }
        let product = try await products.get(7)

        #expect(product == Product(name: "Lamp"))
        #expect(try await products.get(7) == product)
        #expect(await database.queryCount == 1)
    }

    @Test func expiredProductIsServedWhileTheDatabaseIsDown() async throws {
        let clock = ManualClock()
        let process = (peer: try CachePeer.alone(clock: clock), clock: clock)
        var options = CacheOptions.reloadable(ttl: .minutes(1))
        options.refreshAt = 0.8
        options.staleFor = .hours(1)
        options.softTimeout = .milliseconds(200)
        options.absentFor = .seconds(10)
        let products = process.peer.cache("products", key: Int.self, value: Product.self, options: options) { id in
            try await database.product(id)
        }

        #expect(try await products.get(7) == Product(name: "Lamp"))
        #expect(try await products.get(9) == nil)
        await database.stop()
        #expect(try await products.get(9) == nil)
        clock.advance(by: .minutes(30))
        #expect(try await products.get(7) == Product(name: "Lamp"))
        await products.invalidate(7)
        await #expect(throws: Outage.self) { try await products.get(7) }
    }

    @Test func loaderDecidesWhatIsStored() async throws {
        var options = CacheOptions.reloadable(ttl: .minutes(1))
        options.staleFor = .hours(1)  // Keeps an expired page, so that the loader receives it as `old`.
        let pages = process.peer.cache("pages", key: String.self, value: Page.self, options: options) { path, old in
            let response = try await client.get(path, ifNoneMatch: old?.etag)
            switch response.status {
            case .notModified: return Loaded(old)
            case .notFound: return Loaded(nil, ttl: .seconds(5))
            default: return Loaded(response.page, ttl: response.maxAge, isStored: response.isCacheable)
            }
        }

        #expect(try await pages.get("/") == Page(etag: "a"))
        #expect(try await pages.getIfPresent("/") == Page(etag: "a"))
        #expect(try await pages.get("/missing") == nil)
        #expect(try await pages.get("/private") == Page(etag: "a"))
        #expect(try await pages.getIfPresent("/private") == nil)
    }

    @Test func getOrLoadStoresTheResultOfItsClosure() async throws {
        let (language, path) = ("en", "/about")
        let pages = process.peer.cache("pages", key: String.self, value: String.self, options: .reloadable(ttl: .minutes(5)))

        let page = try await pages.getOrLoad("\(language) \(path)") { try await render(path, in: language) }

        #expect(page == "/about in en")
        #expect(try await pages.get("en /about") == page)
    }

    @Test func cacheWithoutSecondLoadsStoresAToken() async throws {
        var options = CacheOptions.reloadable(ttl: .minutes(50))
        options.allowsSecondLoads = false
        let tokens = process.peer.cache("tokens", key: Int.self, value: String.self, options: options)

        #expect(try await tokens.getOrLoad(42) { "first" } == "first")
        #expect(try await tokens.getOrLoad(42) { "second" } == "first")
    }

    @Test func batchLoaderOmitsMissingRows() async throws {
        let options = CacheOptions.reloadable(ttl: .minutes(5))
        let products = process.peer.cache("products", key: Int.self, value: Product.self, options: options, batch: 500) { ids in
            try await database.products(ids).mapValues { Loaded($0) }  // WHERE id IN (…)
        }
        let found = try await products.getMany([7, 8, 9])

        #expect(found == [7: Product(name: "Lamp"), 8: Product(name: "Desk")])
    }

    @Test func sourceLagLimitsTheLifetimeAfterAnInvalidation() async throws {
        let clock = ManualClock()
        let peer = try CachePeer.alone(clock: clock)
        var options = CacheOptions.reloadable(ttl: .minutes(5))
        options.sourceLag = .seconds(5)
        let products = peer.cache("products", key: Int.self, value: Product.self, options: options) { try await database.product($0) }

        await products.invalidate(7)
        #expect(try await products.get(7) != nil)
        clock.advance(by: .seconds(6))
        #expect(try await products.getIfPresent(7) == nil)
    }

    @Test func rowBelowTheRemovedVersionIsNotStored() async throws {
        let (id, saved) = (1, Row(version: 2))
        let codec = ValueCodec<Row>.json.versioned { $0.version }
        let rows = process.peer.cache("rows", key: Int.self, value: Row.self, codec: codec, options: .reloadable(ttl: .minutes(5))) { id in
            try await database.row(id)
        }

        try await rows.remove(id, sourceVersion: saved.version)  // After the commit.

        #expect(try await rows.get(id) == Row(version: 1))
        #expect(try await rows.getIfPresent(id) == nil)
        try await rows.set(id, saved)
        try await rows.set(id, Row(version: 1))
        #expect(try await rows.get(id) == saved)
    }
}
