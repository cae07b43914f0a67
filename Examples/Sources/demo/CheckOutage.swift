/// Check (g) takes the database down for at least ten seconds. Cached products must still be served, even if they expire meanwhile.
struct CheckOutage: Check {
    let letter = "g"
    let name = "the database is down for at least ten seconds"
    private static let products = 300
    private static let outage = Duration.seconds(10)

    func run(_ stage: CheckEnvironment) async throws -> CheckOutcome {
        let shops = stage.shops.all
        guard let first = shops.first else {
            throw CheckSetupError(description: "no instance is running")
        }
        let ids = try stage.takeProducts(Self.products)
        try await CachedProducts.fill(ids, stage: stage, shops: shops)

        let database = try stage.shops.breakDatabase()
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
            problems += await stage.read(Array(ids), from: shops)
            reads += ids.count
        } while ContinuousClock.now - start < Self.outage
        // Reading an uncached product must fail, which proves that the database really is down.
        let uncachedID = try stage.takeProducts(1).lowerBound
        let isDown = (try? await client.product(uncachedID)) == nil
        database.end()
        let downtime = ContinuousClock.now - start
        let after = await stage.read([uncachedID], from: shops)

        return CheckOutcome(
            passed: problems.isEmpty && isDown && after.isEmpty,
            detail: "\(ids.count) cached products expired during a database outage of \(decimal(downtime.milliseconds / 1_000, 1)) s: "
                + "\(problems.count) of \(reads) reads of them failed\(problems.first.map { " (\($0))" } ?? "")"
                + (isDown ? "" : "; an uncached product was unexpectedly returned")
                + (after.first.map { "; after the outage: \($0)" } ?? ""),
            figures: ["products": Double(ids.count), "reads": Double(reads), "failedReads": Double(problems.count)]
        )
    }
}
