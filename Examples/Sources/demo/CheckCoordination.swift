import NIOHTTP1
import ShopAPI

/// Check (k) kills the instance that runs the singleton. The job must move, and login limits, claims and announcements must keep working.
struct CheckCoordination: Check {
    let letter = "k"
    let name = "the instance that runs the singleton is killed"
    /// The paths at which 20 users log in, and at which the reports of 20 days are claimed.
    private static let loginPaths = (1...20).map { "/logins/user-\($0)" }
    private static let reportPaths = (1...20).map { "/reports/\($0)" }
    private static let loginsPerUserMax = 5
    private static let takeoverLimit = Duration.seconds(15)
    private static let pollTimeout = Duration.seconds(30)

    /// The shop that runs the singleton's job, and the job's fencing token.
    private struct Job {
        var shop: ShopProcess
        var token: Int64
    }

    /// What the check has seen before and after the kill.
    private struct Findings {
        var oldJob: Job
        var newJob: Job
        var exitSummary: String
        var takeoverTime: Duration
        var logins: [HTTPResponseStatus]
        /// The number of logins that an instance counted on its own, because the owner was slow.
        var localLogins: Int
        var claims: [HTTPResponseStatus]
        /// The number of claims that threw, as they do if the failover outlasts their deadline. They are not in `claims`.
        var failedClaims: Int
        var subscribers: Int
        var warnedSubscribers: Int
    }

    func run(_ environment: CheckEnvironment) async throws -> CheckOutcome {
        try await environment.shops.waitForCluster()
        let shops = environment.shops.all
        guard shops.count == Shops.initialCount else {
            throw CheckSetupError(description: "\(shops.count) instances are running, not \(Shops.initialCount)")
        }
        let oldJob = try await Self.waitForJob(among: shops)
        let victim = oldJob.shop
        let survivors = shops.filter { $0 !== victim }

        // Each user logs in once at every instance, and the victim claims every report.
        var logins = try await Self.post(Self.loginPaths, to: shops)
        var localLogins = try await ShopCounter.localLoginCounts.total(of: [victim])
        var claims = try await Self.post(Self.reportPaths, to: [victim])
        try await Self.announce("before", at: victim, to: shops)
        try await Task.sleep(for: CachedProducts.replicationDelay)

        let killedAt = ContinuousClock.now
        environment.shops.remove(victim)
        victim.kill()
        let status = try await victim.termination()

        let claimsDuringFailover = try await Self.post(Self.reportPaths, to: survivors)
        let answeredClaims = claimsDuringFailover.filter { $0 != .internalServerError }
        claims += answeredClaims
        try await Self.announce("after", at: survivors[0], to: survivors)

        // A limiter counts locally instead of waiting for a slow failover, so it is exact only once the keys have new owners.
        try await environment.shops.waitForCluster()
        // Two more rounds at both survivors take each user past the limit.
        for _ in 0..<2 {
            logins += try await Self.post(Self.loginPaths, to: survivors)
        }
        let newJob = try await Self.waitForJob(among: survivors)
        let takeoverTime = ContinuousClock.now - killedAt
        // No claim may fail any longer, so this round reveals every lost one.
        claims += try await Self.post(Self.reportPaths, to: [survivors[0]])
        localLogins += try await ShopCounter.localLoginCounts.total(of: survivors)

        let findings = Findings(
            oldJob: oldJob,
            newJob: newJob,
            exitSummary: status.summary,
            takeoverTime: takeoverTime,
            logins: logins,
            localLogins: localLogins,
            claims: claims,
            failedClaims: claimsDuringFailover.count - answeredClaims.count,
            subscribers: survivors.count,
            warnedSubscribers: try await Self.countWarnedSubscribers(among: survivors)
        )
        return Self.outcome(of: findings)
    }

    private static func outcome(of seen: Findings) -> CheckOutcome {
        let hasHigherToken = seen.newJob.token > seen.oldJob.token

        let allowed = seen.logins.count { $0 == .noContent }
        let denied = seen.logins.count { $0 == .tooManyRequests }
        let limit = loginPaths.count * loginsPerUserMax
        let limitHeld = (limit...limit + seen.localLogins).contains(allowed) && allowed + denied == seen.logins.count

        let granted = seen.claims.count { $0 == .created }
        let refused = seen.claims.count { $0 == .conflict }
        let claimsHeld = granted == reportPaths.count && granted + refused == seen.claims.count

        let allWereWarned = seen.warnedSubscribers == seen.subscribers
        return CheckOutcome(
            passed: hasHigherToken && limitHeld && claimsHeld && allWereWarned,
            speedTarget: SpeedTarget(
                name: "the job moves within \(takeoverLimit.inSeconds), no claim fails, and the login limit is exact",
                isMet: seen.takeoverTime <= takeoverLimit && seen.failedClaims == 0 && allowed == limit
            ),
            detail: """
                \(seen.oldJob.shop.name) (\(seen.exitSummary)): the job moved to \(seen.newJob.shop.name) \
                within \(seen.takeoverTime.inMilliseconds()) with a \(hasHigherToken ? "higher" : "stale") token, \
                \(allowed) of \(seen.logins.count) logins were allowed (the limit is \(limit), \(seen.localLogins) were counted locally), \
                \(granted) of \(seen.claims.count) claims for \(reportPaths.count) reports were granted and \(refused) refused, \
                \(seen.failedClaims) more failed during the failover, \
                announcements arrived before and after the kill, \
                and \(seen.warnedSubscribers) of \(seen.subscribers) subscribers were told of a possible loss
                """,
            figures: [
                "takeoverMilliseconds": seen.takeoverTime.milliseconds,
                "allowedLogins": Double(allowed),
                "deniedLogins": Double(denied),
                "grantedClaims": Double(granted),
                "refusedClaims": Double(refused),
                "warnedSubscribers": Double(seen.warnedSubscribers),
            ]
        )
    }

    /// Counts the shops that were told that announcements may have been lost since the kill.
    private static func countWarnedSubscribers(among shops: [ShopProcess]) async throws -> Int {
        var count = 0
        for shop in shops {
            let announcements = try await ShopClient(shop).coordination().announcements
            let sinceKill = announcements.drop { $0 != "before" }
            if sinceKill.contains(nil) {
                count += 1
            }
        }
        return count
    }

    /// Posts each path to each shop, and returns the statuses.
    private static func post(_ paths: [String], to shops: [ShopProcess]) async throws -> [HTTPResponseStatus] {
        var statuses: [HTTPResponseStatus] = []
        for shop in shops {
            let client = ShopClient(shop)
            for path in paths {
                statuses.append(try await client.post(path))
            }
        }
        return statuses
    }

    private static func announce(_ text: String, at sender: ShopProcess, to shops: [ShopProcess]) async throws {
        _ = try await ShopClient(sender).post("/announcements/\(text)")
        for shop in shops {
            let client = ShopClient(shop)
            _ = try await poll(failure: "\(shop.name) did not receive the announcement \"\(text)\"") {
                try await client.coordination().announcements.firstIndex(of: text)
            }
        }
    }

    /// Waits until a shop runs the job, and throws if several do.
    private static func waitForJob(among shops: [ShopProcess]) async throws -> Job {
        let clients = shops.map { ShopClient($0) }
        return try await poll(failure: "no instance runs the job") {
            var jobs: [Job] = []
            for client in clients {
                if let token = try await client.coordination().jobToken {
                    jobs.append(Job(shop: client.shop, token: token))
                }
            }
            guard jobs.count <= 1 else {
                throw CheckSetupError(description: "\(jobs.count) instances run the job at the same time")
            }
            return jobs.first
        }
    }

    /// Calls `find` until it returns a value. After the timeout, throws an error that has `failure` as its description.
    private static func poll<Value>(failure: String, _ find: () async throws -> Value?) async throws -> Value {
        let deadline = ContinuousClock.now + pollTimeout
        while ContinuousClock.now < deadline {
            if let value = try await find() {
                return value
            }
            try await Task.sleep(for: Build.current.pollInterval)
        }
        throw CheckSetupError(description: failure)
    }
}
