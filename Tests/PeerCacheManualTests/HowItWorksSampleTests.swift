import PeerCache
import PeerCacheTestTraits
import Testing

/// Runs the samples in `docs/how-it-works.md`.
@Suite(.parallel, .timeLimit(.minutes(2))) struct HowItWorksSampleTests {
    private struct Product: Codable, Equatable, Sendable {
        var name: String
    }

    private struct Plan: Codable, Equatable, Sendable {
        var name: String
    }

    private actor Database {
        private var stored = Product(name: "Lamp")
        private(set) var queryCount = 0

        func product(_ id: Int) throws -> Product? {
            queryCount += 1
            return stored
        }

        func save(_ product: Product) throws {
            stored = product
        }
    }

    private let database = Database()

    @Test func readAfterInvalidateLoadsTheNewRow() async throws {
        let changedProduct = Product(name: "Sofa")
        let process = try CacheProcess(cluster: "shop")
        let products = process.peer.cache("products", key: Int.self, value: Product.self, options: .reloadable(ttl: .minutes(5))) { id in
            try await database.product(id)  // The loader. It runs when no instance has the product.
        }
        try await process.start()

        let product = try await products.get(42)
        #expect(product == Product(name: "Lamp"))
        #expect(try await products.get(42) == product)
        #expect(await database.queryCount == 1)

        try await database.save(changedProduct)
        await products.invalidate(42)  // The next read loads the new row.
        #expect(try await products.get(42) == changedProduct)

        await process.stop()
    }

    @Test func eachKindOfCacheServesItsValues() async throws {
        let process = try CacheProcess(cluster: "shop") { configuration in
            configuration.minimumPeers = 2  // Only the strict cache needs this. Use more than half of your instances.
        }

        // Reloadable: the database has the real value.
        let products = process.peer.cache("products", key: Int.self, value: Product.self, options: .reloadable(ttl: .minutes(5))) { id in
            try await database.product(id)
        }

        // Cache-only: the value exists nowhere else.
        let drafts = process.peer.cache("drafts", key: Int.self, value: String.self, options: .cacheOnly(ttl: .hours(24)))

        // Strict: an old value is worse than an error.
        let plans = process.peer.cache("plans", key: Int.self, value: Plan.self, options: .strict(ttl: .hours(24)))

        try await drafts.set(1, "Dear Ada")
        try await plans.set(1, Plan(name: "Pro"))
        #expect(try await products.get(42) == Product(name: "Lamp"))
        #expect(try await drafts.get(1) == "Dear Ada")
        #expect(try await plans.get(1) == Plan(name: "Pro"))
        await process.stop()
    }
}
