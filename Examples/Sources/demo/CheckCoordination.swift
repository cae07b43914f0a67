import ShopAPI

/// Check (k) kills the instance that runs the singleton. The job must move, and login limits, claims and announcements must keep working.
struct CheckCoordination: Check {
    let letter = "k"
    let name = "the instance that runs the singleton is killed"
    private static let users = 1...20
    private static let days = 1...20
    private static let loginLimit = 5
    private static let takeoverLimit = Duration.seconds(15)

    func run(_ stage: CheckEnvironment) async throws -> CheckOutcome {
        _ = try await stage.shops.waitForCluster()
        let shops = stage.shops.all
        guard shops.count == 3 else {
            throw CheckSetupError(description: "\(shops.count) instances are running, not 3")
        }
        let (victim, oldToken) = try await Self.waitForJob(among: shops)
        let survivors = shops.filter { $0 !== victim }

        // Each user logs in once at every instance, and the victim claims every report.
        var logins = try await Self.post(Self.users.map { "/logins/user-\($0)" }, to: shops)
        var reports = try await Self.post(Self.days.map { "/reports/\($0)" }, to: [victim])
        try await Self.announce("before", at: victim, to: shops)
        try await Task.sleep(for: .milliseconds(500))  // Counts are replicated after the response has been sent.

        let killedAt = ContinuousClock.now
        stage.shops.remove(victim)
        victim.kill()
        let status = try await victim.termination()
        for _ in 0..<2 {
            logins += try await Self.post(Self.users.map { "/logins/user-\($0)" }, to: survivors)
        }
        reports += try await Self.post(Self.days.map { "/reports/\($0)" }, to: survivors)
        try await Self.announce("after", at: survivors[0], to: survivors)
        let (successor, newToken) = try await Self.waitForJob(among: survivors)
        let takeover = ContinuousClock.now - killedAt

        var warned = 0
        for shop in survivors {
            let sinceKill = try await ShopClient(shop).coordination().announcements.drop { $0 != "before" }
            if sinceKill.contains(nil) {
                warned += 1
            }
        }
        let allowed = logins.count { $0 == 204 }
        let denied = logins.count { $0 == 429 }
        let limit = Self.users.count * Self.loginLimit
        let granted = reports.count { $0 == 201 }
        let refused = reports.count { $0 == 409 }
        return CheckOutcome(
            passed: takeover <= Self.takeoverLimit && newToken > oldToken && allowed == limit && allowed + denied == logins.count
                && granted == Self.days.count && granted + refused == reports.count && warned == survivors.count,
            detail: "\(victim.name) (\(status.summary)): the job moved to \(successor.name) within \(decimal(takeover.milliseconds, 0)) ms "
                + "with a \(newToken > oldToken ? "higher" : "stale") token, \(allowed) of \(logins.count) logins were allowed "
                + "(the limit is \(limit)), \(granted) of \(reports.count) claims for \(Self.days.count) reports were granted, "
                + "announcements arrived before and after the kill, and \(warned) of \(survivors.count) subscribers were told of a possible loss",
            figures: [
                "takeoverMilliseconds": takeover.milliseconds, "allowedLogins": Double(allowed), "deniedLogins": Double(denied),
                "grantedClaims": Double(granted), "refusedClaims": Double(refused), "warnedSubscribers": Double(warned),
            ]
        )
    }

    /// Posts each path to each shop, and returns the statuses.
    private static func post(_ paths: [String], to shops: [ShopProcess]) async throws -> [Int] {
        var statuses: [Int] = []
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
            _ = try await poll("\(shop.name) did not receive the announcement \"\(text)\"") {
                try await client.coordination().announcements.firstIndex(of: text)
            }
        }
    }

    /// Waits until a shop runs the job, and throws if several do.
    private static func waitForJob(among shops: [ShopProcess]) async throws -> (shop: ShopProcess, token: Int64) {
        let clients = shops.map { ShopClient($0) }
        return try await poll("no instance runs the job") {
            var holders: [(shop: ShopProcess, token: Int64)] = []
            for client in clients {
                if let token = try await client.coordination().jobToken {
                    holders.append((client.shop, token))
                }
            }
            guard holders.count <= 1 else {
                throw CheckSetupError(description: "\(holders.count) instances run the job at the same time")
            }
            return holders.first
        }
    }

    private static func poll<Value>(_ failure: String, _ find: () async throws -> Value?) async throws -> Value {
        let deadline = ContinuousClock.now + .seconds(30)
        while ContinuousClock.now < deadline {
            if let value = try await find() {
                return value
            }
            try await Task.sleep(for: .milliseconds(20))
        }
        throw CheckSetupError(description: failure)
    }
}
