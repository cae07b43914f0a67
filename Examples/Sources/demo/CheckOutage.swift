import ShopAPI

/// Check (g) takes the database down for at least ten seconds. Cached products must still be served, even if they expire meanwhile.
struct CheckOutage: Check {
    let letter = "g"
    let name = "the database is down for at least ten seconds"
    private static let products = 300
    private static let outage = Duration.seconds(10)

    func run(_ environment: CheckEnvironment) async throws -> CheckOutcome {
        let shops = environment.shops.all
        guard let first = shops.first else {
            throw CheckSetupError(description: "no instance is running")
        }
        let ids = try environment.takeProducts(Self.products)
        try await CachedProducts.fill(ids, environment: environment, shops: shops)

        let database = try environment.shops.breakDatabase()
        defer { database.end() }
        let start = ContinuousClock.now
        let client = ShopClient(first)
        for id in ids {
            try await client.expire(id)
        }
        var reads = 0
        var problems: [String] = []
        // Read at least once, even if expiring the products has taken the whole time on a busy machine.
        repeat {
            problems += await environment.read(Array(ids), from: shops)
            reads += ids.count
        } while ContinuousClock.now - start < Self.outage

        // Reading an uncached product must fail, which proves that the database really is down.
        let uncachedID = try environment.takeProducts(1).lowerBound
        let uncachedProduct = try? await client.product(uncachedID)
        database.end()
        let downtime = ContinuousClock.now - start
        let laterProblems = await environment.read([uncachedID], from: shops)

        var detail = """
            \(ids.count) cached products expired during a database outage of \(downtime.inSeconds): \
            \(problems.count) of \(reads) reads of them failed\(problems.firstInParentheses)
            """
        if uncachedProduct != nil {
            detail += "; an uncached product was unexpectedly returned"
        }
        if let problem = laterProblems.first {
            detail += "; after the outage: \(problem)"
        }
        return CheckOutcome(
            passed: problems.isEmpty && uncachedProduct == nil && laterProblems.isEmpty,
            detail: detail,
            figures: ["products": Double(ids.count), "reads": Double(reads), "failedReads": Double(problems.count)]
        )
    }
}
