import Subprocess

/// Check (f) stops an instance gracefully under load. It must exit with status 0, and no request to the other instances may fail.
struct CheckStop: Check {
    let letter = "f"
    let name = "an instance is stopped gracefully under load"
    private static let products = 450
    private static let timeout = Duration.seconds(25)
    /// How long background failures are still counted after the instance has left.
    private static let observationTime = Duration.seconds(1)

    func run(_ environment: CheckEnvironment) async throws -> CheckOutcome {
        let shops = environment.shops.all
        guard shops.count > 1 else {
            throw CheckSetupError(description: "only \(shops.count) instance is running")
        }
        let leaving = shops[0]
        let others = Array(shops.dropFirst())
        let ids = try environment.takeProducts(Self.products)
        let entries = try await CachedProducts.fill(ids, environment: environment, shops: shops)
        let owned = try entries.owned(by: leaving)
        let queriesBefore = try await environment.queries(ids, by: others)
        let failures = FailureWatch(others)
        let ownFailures = FailureWatch([leaving])

        let start = ContinuousClock.now
        environment.shops.remove(leaving)
        leaving.terminate()
        async let detection = environment.shops.waitForCluster(until: .membersAgree)
        let status = try await Self.termination(of: leaving)
        let timeToStop = ContinuousClock.now - start
        let detectionTime = try await detection

        let problems = await environment.read(owned, from: others)
        try await Task.sleep(for: Self.observationTime)
        let queriesAfter = try await environment.queries(ids, by: others)

        let reloaded = CachedProducts.reloadedCount(of: owned, before: queriesBefore, after: queriesAfter)
        let lost = try await CachedProducts.lostCount(of: owned, before: entries, environment: environment)
        let failed = failures.count + problems.count
        let exitedCleanly = status == .exited(0)
        return CheckOutcome(
            passed: failed == 0 && lost == 0 && exitedCleanly,
            detail: """
                \(leaving.name) exited after \(timeToStop.inMilliseconds()) (\(status.summary)), \
                the others saw it leave after \(detectionTime.inMilliseconds()), \
                \(failed) requests to them failed\(failures.reasons)\(problems.firstInParentheses), \
                \(ownFailures.count) requests to \(leaving.name) failed; \
                \(reloaded) of the \(owned.count) products it owned were reloaded from the database and \(lost) were lost
                """,
            figures: [
                "stoppedMilliseconds": timeToStop.milliseconds,
                "noticedMilliseconds": detectionTime.milliseconds,
                "failedRequests": Double(failed),
                "failedAtLeaving": Double(ownFailures.count),
                "ownedProducts": Double(owned.count),
                "lost": Double(lost),
                "readAgain": Double(reloaded),
                "exitStatusIsZero": exitedCleanly ? 1 : 0,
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
