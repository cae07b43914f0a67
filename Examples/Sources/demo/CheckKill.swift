import ShopAPI

/// Check (d) kills one instance under load. The survivors must keep serving reads and writes, and must have replicas of the killed
/// instance's entries.
struct CheckKill: Check {
    let letter = "d"
    let name = "an instance is killed under load"
    private static let products = 600
    private static let savedProducts = 300
    private static let reloadedFractionMax = 0.05

    func run(_ stage: CheckEnvironment) async throws -> CheckOutcome {
        let shops = stage.shops.all
        guard shops.count == 3 else {
            throw CheckSetupError(description: "\(shops.count) instances are running, not 3")
        }
        let victim = shops[1]
        let survivors = shops.filter { $0 !== victim }
        let ids = try stage.takeProducts(Self.products)
        let savers = WriteLoad(Array(try stage.takeProducts(Self.savedProducts)))
        try await CachedProducts.fill(ids, stage: stage, shops: shops)
        let owned = try await stage.owned(by: victim, of: ids, asking: survivors[0])
        let before = try await stage.queries(ids, by: survivors)
        let failures = FailureWatch(survivors)
        let requestsBefore = survivors.reduce(0) { $0 + $1.recorder.totals.requests }

        async let saving: Void = savers.save(through: survivors)
        while savers.saved == 0, savers.problems.isEmpty {
            try await Task.sleep(for: .milliseconds(5))
        }
        stage.shops.remove(victim)
        victim.kill()
        // Read the killed instance's products immediately. They are hardest to serve right after the kill.
        async let membership = stage.shops.waitForCluster(ready: false)
        let problems = await stage.read(owned, from: survivors)
        let detectionTime = try await membership
        try await Task.sleep(for: .seconds(2))
        savers.stop()
        await saving
        let status = try await victim.termination()
        let after = try await stage.queries(ids, by: survivors)

        let reloaded = CachedProducts.readAgain(owned, before: before, after: after)
        let share = Double(reloaded) / Double(owned.count)
        let requests = survivors.reduce(0) { $0 + $1.recorder.totals.requests } - requestsBefore + owned.count
        let failed = failures.count + problems.count
        let saveErrors = savers.problems
        return CheckOutcome(
            passed: failed == 0 && saveErrors.isEmpty && share <= Self.reloadedFractionMax,
            detail: "\(victim.name) (\(status.summary)): \(failed) of \(requests) requests to the survivors failed\(failures.reasons)"
                + (problems.first.map { " (\($0))" } ?? "")
                + ", \(saveErrors.count) of \(savers.saved + saveErrors.count) saves failed" + (saveErrors.first.map { " (\($0))" } ?? "")
                + ", \(reloaded) of the \(owned.count) products it owned (\(decimal(100 * share, 1)) %) were reloaded from the database, "
                + "the survivors detected the failure after \(decimal(detectionTime.milliseconds, 0)) ms",
            figures: [
                "requests": Double(requests), "failedRequests": Double(failed), "saves": Double(savers.saved),
                "failedSaves": Double(saveErrors.count), "ownedProducts": Double(owned.count),
                "readAgain": Double(reloaded), "readAgainShare": share, "noticedMilliseconds": detectionTime.milliseconds,
            ]
        )
    }
}
