import ShopAPI

/// Check (j) changes a rating in the database without invalidating it. The audit must report the stale rating and remove it, together with
/// the page that shows it.
struct CheckAudit: Check {
    let letter = "j"
    let name = "the audit finds a row that changed behind the cache's back"
    private static let timeout = Duration.seconds(30)

    func run(_ stage: CheckEnvironment) async throws -> CheckOutcome {
        let clients = stage.shops.all.map { ShopClient($0) }
        let ids = try stage.takeProducts(4)
        let id = ids.lowerBound
        guard let first = clients.first else {
            throw CheckSetupError(description: "no instance is running")
        }
        func reports() async throws -> Int {
            try await clients.asyncMap { try await $0.statistics().staleRatings }.reduce(0, +)
        }

        let before = try await reports()
        _ = try await first.page(id)
        try await first.addStarInDatabase(id)
        let start = ContinuousClock.now
        let wasStale = try await first.page(id).html.contains("0 stars")
        while try await reports() == before, ContinuousClock.now - start < Self.timeout {
            // Audits sample recently read keys. A cached page reads nothing, so request a URL that has not been cached yet.
            _ = try await first.page(id, query: "?visit=\(Int((ContinuousClock.now - start).milliseconds))")
            try await Task.sleep(for: .milliseconds(100))
        }
        let delay = ContinuousClock.now - start
        let reported = try await reports() - before
        let fresh = try await clients.asyncMap { try await $0.page(id).html }.count { $0.contains("1 stars") }
        return CheckOutcome(
            passed: wasStale && before == 0 && reported == 1 && fresh == clients.count,
            detail: "the page was \(wasStale ? "" : "not ")stale after the change; \(before) reports before it, \(reported) after "
                + "\(decimal(delay.milliseconds / 1_000, 1)) s; \(fresh) of \(clients.count) instances then served the new page",
            figures: ["reports": Double(reported), "falseReports": Double(before), "reportedAfterMilliseconds": delay.milliseconds]
        )
    }
}
