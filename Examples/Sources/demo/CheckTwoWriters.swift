import ShopAPI

/// Check (c) saves the same products through two instances concurrently. Afterwards, every instance must return what the database contains.
///
/// To pass this check, `ShopRoutes` invalidates a saved product instead of writing it to the cache. If it wrote to the cache, two
/// concurrent writes could reach the database in one order and the cache in the opposite order.
struct CheckTwoWriters: Check {
    let letter = "c"
    let name = "two instances save the same products at the same time"
    private static let products = 200
    private static let concurrentPairs = 8
    /// The stock that each of the two writers saves. The values differ, so the database shows which writer won.
    private static let stockByWriter = [2_000_000, 2_000_001]
    /// How long to wait after the last save so that all older near-cache entries expire. `CacheOptions.nearFor` is 1 s.
    private static let nearCacheExpiryDelay = Duration.milliseconds(1_100)

    func run(_ environment: CheckEnvironment) async throws -> CheckOutcome {
        let shops = environment.shops.all
        guard shops.count > 1 else {
            throw CheckSetupError(description: "only \(shops.count) instance is running")
        }
        let ids = Array(try environment.takeProducts(Self.products))
        let problems = await environment.read(ids, from: shops)
        if let first = problems.first {
            throw CheckSetupError(description: "\(problems.count) products could not be read: \(first)")
        }

        try await Self.save(ids, through: shops, concurrentPairs: environment.throttle.reduced(Self.concurrentPairs))
        try await Task.sleep(for: Self.nearCacheExpiryDelay)

        var mismatches = 0
        var firstWins = 0
        let clients = shops.map { ShopClient($0) }
        for id in ids {
            let saved = try await clients[0].storedProduct(id)
            if saved.stock == Self.stockByWriter[0] {
                firstWins += 1
            }
            for client in clients {
                let served = try await client.product(id)
                if served != saved {
                    mismatches += 1
                }
            }
        }

        return CheckOutcome(
            passed: mismatches == 0,
            detail: """
                \(ids.count) products, each saved through two instances at once: \
                \(mismatches) of \(ids.count * shops.count) reads differed from the database; \
                the first writer won for \(firstWins) products
                """,
            figures: ["products": Double(ids.count), "wrongAnswers": Double(mismatches), "keptOfFirstInstance": Double(firstWins)]
        )
    }

    /// Saves each product through two instances concurrently. The pair of instances changes from one product to the next.
    @concurrent private static func save(_ ids: [Int], through shops: [ShopProcess], concurrentPairs: Int) async throws {
        try await withThrowingTaskGroup(of: Void.self) { group in
            for worker in 0..<concurrentPairs {
                group.addTask {
                    for index in stride(from: worker, to: ids.count, by: concurrentPairs) {
                        let pair = [shops[index % shops.count], shops[(index + 1) % shops.count]]
                        try await saveConcurrently(ids[index], through: pair)
                    }
                }
            }
            try await group.waitForAll()
        }
    }

    private static func saveConcurrently(_ id: Int, through pair: [ShopProcess]) async throws {
        try await withThrowingTaskGroup(of: Void.self) { group in
            for (shop, stock) in zip(pair, stockByWriter) {
                group.addTask {
                    let client = ShopClient(shop)
                    var product = try await client.storedProduct(id)
                    product.stock = stock
                    try await client.update(product)
                }
            }
            try await group.waitForAll()
        }
    }
}
