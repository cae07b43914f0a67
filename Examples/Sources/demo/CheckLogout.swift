/// Check (o) logs users out through one instance. Every instance must then refuse the session, although it was in their near caches.
///
/// A logout waits even for a slow instance, so this guarantee does not depend on the machine's speed.
struct CheckLogout: Check {
    let letter = "o"
    let name = "a logout ends the session on every instance"
    private static let logouts = 20
    /// How often each instance reads the session before the logout. The first reads fetch it and ask for a read lease.
    private static let readsBefore = 5

    func run(_ environment: CheckEnvironment) async throws -> CheckOutcome {
        let shops = environment.shops.all
        let clients = shops.map { ShopClient($0) }
        let nearHitsBefore = try await Self.nearHits(of: shops)
        var refusedBefore = 0
        var acceptedAfter = 0
        for number in 0..<Self.logouts {
            let cookie = try await clients[number % clients.count].logIn("customer-\(number)")
            for _ in 0..<Self.readsBefore {
                let accepting = try await Self.countAccepting(cookie, among: clients)
                refusedBefore += clients.count - accepting
            }
            let writer = clients[(number + 1) % clients.count]
            try await writer.logOut(cookie: cookie)
            // The other instances are asked first, so that their requests follow the logout as closely as possible.
            let others = clients.filter { $0 !== writer }
            acceptedAfter += try await Self.countAccepting(cookie, among: others + [writer])
        }
        let nearHits = try await Self.nearHits(of: shops) - nearHitsBefore

        let requestsAfter = Self.logouts * clients.count
        return CheckOutcome(
            passed: acceptedAfter == 0 && refusedBefore == 0,
            // A slow instance gets no read lease, and then asks the session's owner every time.
            speedTarget: SpeedTarget(name: "sessions are read from the near cache", isMet: nearHits > 0),
            detail: """
                \(Self.logouts) logouts: \(acceptedAfter) of the \(requestsAfter) requests right after them were accepted; \
                before them, \(refusedBefore) requests were refused, and the sessions had \(nearHits) near-cache hits
                """,
            figures: [
                "logouts": Double(Self.logouts),
                "acceptedAfterLogout": Double(acceptedAfter),
                "refusedBeforeLogout": Double(refusedBefore),
                "sessionNearHits": Double(nearHits),
            ]
        )
    }

    private static func countAccepting(_ cookie: String, among clients: [ShopClient]) async throws -> Int {
        var count = 0
        for client in clients where try await client.accepts(cookie: cookie) {
            count += 1
        }
        return count
    }

    /// Returns the near-cache hits of the sessions' cache, summed over the shops.
    private static func nearHits(of shops: [ShopProcess]) async throws -> Int {
        var total = 0
        for shop in shops {
            let series = try await ShopCounter.metrics(of: shop).filter { line in
                line.hasPrefix("peercache_hits_total{") && line.contains("cache=\"sessions\"") && line.contains("served=\"near\"")
            }
            let values = series.compactMap { $0.split(separator: " ").last.flatMap { Int($0) } }
            total += values.reduce(0, +)
        }
        return total
    }
}
