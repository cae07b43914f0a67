import PeerCache
import PeerCacheTestTraits
import Testing

/// Runs the sample in the guide to failures.
@Suite(.parallel, .timeLimit(.minutes(2))) struct FailureSampleTests {
    private struct Product: Codable, Equatable, Sendable {
        var name: String
    }

    private struct Outage: Error {}

    private actor Database {
        private var isDown = false
        private(set) var failedQueryCount = 0

        func product(_ id: Int) throws -> Product? {
            if isDown {
                failedQueryCount += 1
                throw Outage()
            }
            return Product(name: "Lamp")
        }

        func stop() {
            isDown = true
        }
    }

    private let database = Database()

    @Test func expiredValueIsServedWhileTheDatabaseIsDown() async throws {
        let process = try CacheProcess(cluster: "shop")
        var options = CacheOptions.reloadable(ttl: .minutes(5))
        options.staleFor = .hours(1)
        let products = process.peer.cache("products", key: Int.self, value: Product.self, options: options) { id in
            try await database.product(id)
        }

        let lamp = try #require(try await products.get(1))
        await database.stop()
        #expect(try await products.get(1) == lamp)
        #expect(await database.failedQueryCount == 0)

        // Shorten the lifetime instead of waiting for five minutes.
        try await products.set(1, lamp, ttl: .milliseconds(1))
        while try await products.getIfPresent(1) != nil {
            try await Task.sleep(for: .milliseconds(1))
        }
        #expect(try await products.get(1) == lamp)
        #expect(await database.failedQueryCount == 1)

        await #expect(throws: Outage.self) { try await products.get(2) }
        await products.invalidate(1)
        await #expect(throws: Outage.self) { try await products.get(1) }
        await process.stop()
    }
}
