import ShopAPI

/// Check (j) changes a rating in the database without invalidating it. The audit must report the stale rating and remove it, together with
/// the page that shows it.
struct CheckAudit: Check {
    let letter = "j"
    let name = "the audit finds a row that changed behind the cache's back"
    private static let timeout = Duration.seconds(30)
    private static let pollInterval = Duration.milliseconds(100)

    func run(_ environment: CheckEnvironment) async throws -> CheckOutcome {
        let clients = environment.shops.all.map { ShopClient($0) }
        // The page also reads the related products, so reserve those too.
        let id = try environment.takeProducts(CheckPages.pagesPerProduct).lowerBound
        guard let first = clients.first else {
            throw CheckSetupError(description: "no instance is running")
        }

        let earlierReports = try await Self.reportCount(of: clients)
        try await CachedPages.fill(id, through: first, environment: environment)
        try await first.addStarInDatabase(id)
        let start = ContinuousClock.now
        let wasStale = try await first.page(id).html.contains("0 stars")

        while try await Self.reportCount(of: clients) == earlierReports, ContinuousClock.now - start < Self.timeout {
            // Audits sample recently read keys. A cached page reads nothing, so request a URL that has not been cached yet.
            let elapsed = ContinuousClock.now - start
            _ = try await first.page(id, query: "?visit=\(Int(elapsed.milliseconds))")
            try await Task.sleep(for: Self.pollInterval)
        }
        let delay = ContinuousClock.now - start

        let newReports = try await Self.reportCount(of: clients) - earlierReports
        let deadline = ContinuousClock.now + CheckUpdate.stalenessWhenBusyMax
        let pages = try await clients.asyncMap { try await $0.page(id) }
        let freshPages = pages.count { $0.html.contains("1 stars") }
        let becameFresh = try await clients.asyncMap { client in
            try await CachedPages.poll(id, through: client, deadline: deadline) { $0.html.contains("1 stars") }
        }
        let wasReportedOnce = earlierReports == 0 && newReports == 1
        return CheckOutcome(
            passed: wasStale && wasReportedOnce && !becameFresh.contains(false),
            speedTarget: SpeedTarget(name: "the page changes as soon as it is reported", isMet: freshPages == clients.count),
            detail: """
                the page was \(wasStale ? "stale" : "not stale") after the change; \
                \(earlierReports) reports before it, \(newReports) after \(delay.inSeconds); \
                \(freshPages) of \(clients.count) instances then served the new page
                """,
            figures: [
                "reports": Double(newReports),
                "falseReports": Double(earlierReports),
                "reportedAfterMilliseconds": delay.milliseconds,
            ]
        )
    }

    /// Returns the number of stale ratings that the audits of all shops have found.
    private static func reportCount(of clients: [ShopClient]) async throws -> Int {
        var count = 0
        for client in clients {
            count += try await client.statistics().staleRatings
        }
        return count
    }
}
