import NIOCore
import NIOHTTP1

/// Check (a) sends many concurrent requests for an uncached product. The database must be queried only once.
struct CheckSingleFlight: Check {
    let letter = "a"
    let name = "one database query for a cold product"
    private static let rounds = 5
    private static let callers = 200

    func run(_ stage: CheckEnvironment) async throws -> CheckOutcome {
        let shops = stage.shops.all
        let ids = try stage.takeProducts(Self.rounds)
        // Connect in advance so that the requests arrive at the same time.
        var connections: [HTTPConnection] = []
        defer {
            for connection in connections {
                connection.close()
            }
        }
        for caller in 0..<Self.callers {
            connections.append(try await .open(port: try await shops[caller % shops.count].httpPort()))
        }

        var succeeded = 0
        var durations: [Duration] = []
        for id in ids {
            let start = ContinuousClock.now
            succeeded += await Self.readConcurrently(id, over: connections)
            durations.append(ContinuousClock.now - start)
        }
        let queries = try await stage.queries(ids, by: shops)
        let maxQueries = ids.map { queries[$0] ?? 0 }.max() ?? 0
        let total = queries.values.reduce(0, +)
        let expected = Self.rounds * Self.callers
        return CheckOutcome(
            passed: succeeded == expected && total == Self.rounds && maxQueries == 1,
            detail: "\(Self.rounds) products, \(Self.callers) concurrent requests each across \(shops.count) instances: "
                + "\(succeeded) of \(expected) succeeded, \(total) database queries, at most \(maxQueries) per product, "
                + "slowest round \(decimal(durations.max()?.milliseconds ?? 0, 1)) ms",
            figures: [
                "requests": Double(expected), "answered": Double(succeeded), "products": Double(Self.rounds),
                "databaseQueries": Double(total), "databaseQueriesPerProductMax": Double(maxQueries),
                "slowestRoundMilliseconds": durations.max()?.milliseconds ?? 0,
            ]
        )
    }

    /// Requests the product on all connections concurrently and returns the number of successful responses.
    @concurrent private static func readConcurrently(_ id: Int, over connections: [HTTPConnection]) async -> Int {
        await withTaskGroup(of: Bool.self) { group in
            for connection in connections {
                group.addTask { (try? await connection.send(.GET, "/products/\(id)"))?.status == 200 }
            }
            return await group.reduce(into: 0) { $0 += $1 ? 1 : 0 }
        }
    }
}
