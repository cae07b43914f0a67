import ShopAPI

/// Check (e) verifies that a new instance can join under load and soon serves reads from the cache.
struct CheckJoin: Check {
    let letter = "e"
    let name = "a new instance joins under load"
    private static let hitRatioMin = 0.5

    func run(_ stage: CheckEnvironment) async throws -> CheckOutcome {
        let before = stage.shops.all
        let failures = FailureWatch(before)
        let queriesBefore = try await before.asyncMap { try await ShopClient($0).statistics().databaseQueries }.reduce(0, +)

        let start = ContinuousClock.now
        let joined = try await stage.shops.start(1)[0]
        _ = try await joined.httpPort()
        let listening = ContinuousClock.now - start
        _ = try await stage.shops.waitForCluster()
        let member = ContinuousClock.now - start

        let first = try await ShopClient(joined).statistics().cache
        try await Task.sleep(for: .seconds(3))
        let cache = try await ShopClient(joined).statistics().cache
        let queries = try await stage.shops.all.asyncMap { try await ShopClient($0).statistics().databaseQueries }.reduce(0, +)

        // `hits` includes every read that another peer answered, even if that peer had to load the product.
        let hits = cache.hits - first.hits
        let reads = hits + cache.misses - first.misses
        let share = Double(hits) / Double(max(1, reads))
        let failed = failures.count + joined.recorder.totals.failures
        return CheckOutcome(
            passed: failed == 0 && hits > 0 && share >= Self.hitRatioMin,
            detail: "\(joined.name) was listening after \(decimal(listening.milliseconds, 0)) ms, "
                + "all \(stage.shops.all.count) instances saw each other after \(decimal(member.milliseconds, 0)) ms, "
                + "\(decimal(100 * share, 1)) % of its \(reads) reads in the next 3 s were served from its own cache "
                + "or by another instance (which may have queried the database), "
                + "\(failed) requests failed\(failures.reasons), \(queries - queriesBefore) database queries in total during the check",
            figures: [
                "listeningMilliseconds": listening.milliseconds, "memberMilliseconds": member.milliseconds, "reads": Double(reads),
                "hits": Double(hits), "hitShare": share, "failedRequests": Double(failed),
                "databaseQueries": Double(queries - queriesBefore),
            ]
        )
    }
}
