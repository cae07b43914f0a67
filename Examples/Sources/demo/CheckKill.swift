import ShopAPI

/// Check (d) kills one instance under load. The survivors must keep serving reads and writes, and must have replicas of the killed
/// instance's entries.
struct CheckKill: Check {
    let letter = "d"
    let name = "an instance is killed under load"
    private static let products = 600
    private static let savedProducts = 300
    private static let writers = 16
    private static let reloadedFractionMax = 0.05
    /// How long the load continues after the survivors have detected the failure.
    private static let observationTime = Duration.seconds(2)

    /// What the check has seen after the kill.
    private struct Findings {
        var victim: String
        var exitSummary: String
        var detectionTime: Duration
        var backgroundRequests: Int
        var backgroundFailures: FailureWatch
        /// The number of products that the victim owned. Each was read twice after the kill.
        var ownedProducts: Int
        var readProblems: [String]
        var reloadedProducts: Int
        var lostProducts: Int
        var writes: WriteLoad
    }

    func run(_ environment: CheckEnvironment) async throws -> CheckOutcome {
        try await environment.shops.waitForCluster()
        let shops = environment.shops.all
        guard shops.count == Shops.initialCount else {
            throw CheckSetupError(description: "\(shops.count) instances are running, not \(Shops.initialCount)")
        }
        let victim = shops[1]
        let survivors = shops.filter { $0 !== victim }
        let ids = try environment.takeProducts(Self.products)
        let writes = WriteLoad(Array(try environment.takeProducts(Self.savedProducts)), callers: environment.throttle.reduced(Self.writers))
        let entries = try await CachedProducts.fill(ids, tolerance: Self.reloadedFractionMax, environment: environment, shops: shops)
        let owned = try entries.owned(by: victim)
        let queriesBefore = try await environment.queries(ids, by: survivors)
        let failures = FailureWatch(survivors)
        let requestsBefore = Self.backgroundRequests(to: survivors)

        async let writing: Void = writes.run(through: survivors)
        try await writes.waitForFirstSave()
        environment.shops.remove(victim)
        victim.kill()

        // Read the killed instance's products immediately, and again while the survivors are taking them over.
        async let detection = environment.shops.waitForCluster(until: .membersAgree)
        var readProblems = await environment.read(owned, from: survivors)
        let detectionTime = try await detection
        readProblems += await environment.read(owned, from: survivors)
        try await Task.sleep(for: Self.observationTime)
        writes.stop()
        await writing

        let status = try await victim.termination()
        let queriesAfter = try await environment.queries(ids, by: survivors)
        let lost = try await CachedProducts.lostCount(of: owned, before: entries, environment: environment)
        let findings = Findings(
            victim: victim.name,
            exitSummary: status.summary,
            detectionTime: detectionTime,
            backgroundRequests: Self.backgroundRequests(to: survivors) - requestsBefore,
            backgroundFailures: failures,
            ownedProducts: owned.count,
            readProblems: readProblems,
            reloadedProducts: CachedProducts.reloadedCount(of: owned, before: queriesBefore, after: queriesAfter),
            lostProducts: lost,
            writes: writes
        )
        return Self.outcome(of: findings)
    }

    private static func outcome(of seen: Findings) -> CheckOutcome {
        let requests = seen.backgroundRequests + 2 * seen.ownedProducts
        let failed = seen.backgroundFailures.count + seen.readProblems.count
        let saveErrors = seen.writes.problems
        let saves = seen.writes.saved + saveErrors.count
        let reloadedFraction = Double(seen.reloadedProducts) / Double(seen.ownedProducts)
        return CheckOutcome(
            passed: failed == 0 && saveErrors.isEmpty && seen.lostProducts == 0,
            // A reader does not wait for a replica that is slow, so a product can be reloaded although it is still cached.
            speedTarget: SpeedTarget(
                name: "at most \(percent(reloadedFractionMax)) reloaded",
                isMet: reloadedFraction <= reloadedFractionMax
            ),
            detail: """
                \(seen.victim) (\(seen.exitSummary)): \(failed) of \(requests) requests to the survivors failed\
                \(seen.backgroundFailures.reasons)\(seen.readProblems.firstInParentheses), \
                \(saveErrors.count) of \(saves) saves failed\(saveErrors.firstInParentheses), \
                \(seen.reloadedProducts) of the \(seen.ownedProducts) products it owned (\(percent(reloadedFraction))) \
                were reloaded from the database and \(seen.lostProducts) were lost, \
                the survivors detected the failure after \(seen.detectionTime.inMilliseconds())
                """,
            figures: [
                "requests": Double(requests),
                "failedRequests": Double(failed),
                "saves": Double(seen.writes.saved),
                "failedSaves": Double(saveErrors.count),
                "ownedProducts": Double(seen.ownedProducts),
                "lost": Double(seen.lostProducts),
                "readAgain": Double(seen.reloadedProducts),
                "readAgainShare": reloadedFraction,
                "noticedMilliseconds": seen.detectionTime.milliseconds,
            ]
        )
    }

    private static func backgroundRequests(to shops: [ShopProcess]) -> Int {
        shops.reduce(0) { $0 + $1.recorder.totals.requests }
    }
}
