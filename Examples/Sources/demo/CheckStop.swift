import Subprocess

/// Check (f) stops an instance gracefully under load. It must exit with status 0, and no request to the other instances may fail.
struct CheckStop: Check {
    let letter = "f"
    let name = "an instance is stopped gracefully under load"
    private static let products = 450
    private static let timeout = Duration.seconds(25)

    func run(_ stage: CheckEnvironment) async throws -> CheckOutcome {
        let shops = stage.shops.all
        guard shops.count > 1 else {
            throw CheckSetupError(description: "only \(shops.count) instance is running")
        }
        let leaving = shops[0]
        let others = Array(shops.dropFirst())
        let ids = try stage.takeProducts(Self.products)
        try await CachedProducts.fill(ids, stage: stage, shops: shops)
        let owned = try await stage.owned(by: leaving, of: ids, asking: others[0])
        let before = try await stage.queries(ids, by: others)
        let failures = FailureWatch(others)
        let ownFailures = FailureWatch([leaving])

        let start = ContinuousClock.now
        stage.shops.remove(leaving)
        leaving.terminate()
        async let membership = stage.shops.waitForCluster(ready: false)
        let status = try await Self.termination(of: leaving)
        let stopped = ContinuousClock.now - start
        let detectionTime = try await membership
        let problems = await stage.read(owned, from: others)
        try await Task.sleep(for: .seconds(1))
        let after = try await stage.queries(ids, by: others)

        let reloaded = CachedProducts.readAgain(owned, before: before, after: after)
        let failed = failures.count + problems.count
        return CheckOutcome(
            passed: failed == 0 && status == .exited(0),
            detail: "\(leaving.name) exited after \(decimal(stopped.milliseconds, 0)) ms (\(status.summary)), "
                + "the others saw it leave after \(decimal(detectionTime.milliseconds, 0)) ms, "
                + "\(failed) requests to them failed\(failures.reasons)"
                + (problems.first.map { " (\($0))" } ?? "")
                + ", \(ownFailures.count) requests to \(leaving.name) failed; "
                + "\(reloaded) of the \(owned.count) products it owned were reloaded from the database",
            figures: [
                "stoppedMilliseconds": stopped.milliseconds, "noticedMilliseconds": detectionTime.milliseconds,
                "failedRequests": Double(failed), "failedAtLeaving": Double(ownFailures.count), "ownedProducts": Double(owned.count),
                "readAgain": Double(reloaded), "exitStatusIsZero": status == .exited(0) ? 1 : 0,
            ]
        )
    }

    private static func termination(of shop: ShopProcess) async throws -> TerminationStatus {
        // Kill a shop that does not exit in time, so that the wait below ends. The nonzero status then fails the check.
        let killTask = Task {
            try await Task.sleep(for: timeout)
            shop.kill()
        }
        defer { killTask.cancel() }
        return try await shop.termination()
    }
}
