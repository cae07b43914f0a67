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
    /// How long to wait after the last save so that all older near-cache entries expire. `CacheOptions.nearFor` is 1 s.
    private static let nearCacheExpiryDelay = Duration.milliseconds(1_100)

    func run(_ stage: CheckEnvironment) async throws -> CheckOutcome {
        let shops = stage.shops.all
        guard shops.count > 1 else {
            throw CheckSetupError(description: "only \(shops.count) instance is running")
        }
        let ids = Array(try stage.takeProducts(Self.products))
        let problems = await stage.read(ids, from: shops)
        if let first = problems.first {
            throw CheckSetupError(description: "\(problems.count) products could not be read: \(first)")
        }

        try await Self.save(ids, through: shops)
        try await Task.sleep(for: Self.nearCacheExpiryDelay)
        var mismatches = 0
        var firstWins = 0
        let clients = shops.map { ShopClient($0) }
        for id in ids {
            let saved = try await clients[0].storedProduct(id)
            if saved.stock == Self.stock(0) {
                firstWins += 1
            }
            for client in clients where try await client.product(id) != saved {
                mismatches += 1
            }
        }
        return CheckOutcome(
            passed: mismatches == 0,
            detail: "\(ids.count) products, each saved through two instances at once: \(mismatches) of \(ids.count * shops.count) reads "
                + "differed from the database; the first writer won for \(firstWins) products",
            figures: ["products": Double(ids.count), "wrongAnswers": Double(mismatches), "keptOfFirstInstance": Double(firstWins)]
        )
    }

    /// Returns the stock value that writer 0 or writer 1 saves. The values differ, so the database shows which writer won.
    private static func stock(_ writer: Int) -> Int {
        2_000_000 + writer
    }

    /// Saves each product through two instances concurrently. The pair of instances changes from one product to the next.
    @concurrent private static func save(_ ids: [Int], through shops: [ShopProcess]) async throws {
        try await withThrowingTaskGroup(of: Void.self) { group in
            for worker in 0..<concurrentPairs {
                group.addTask {
                    for index in stride(from: worker, to: ids.count, by: concurrentPairs) {
                        try await withThrowingTaskGroup(of: Void.self) { pair in
                            for writer in 0..<2 {
                                let shop = shops[(index + writer) % shops.count]
                                pair.addTask {
                                    let client = ShopClient(shop)
                                    var product = try await client.storedProduct(ids[index])
                                    product.stock = stock(writer)
                                    try await client.update(product)
                                }
                            }
                            try await pair.waitForAll()
                        }
                    }
                }
            }
            try await group.waitForAll()
        }
    }
}
