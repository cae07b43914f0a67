import NIOCore
import NIOHTTP1
import ShopAPI

/// Check (b) updates products through one instance. Every other instance must drop its near-cache entry and return the new product.
///
/// An update does not wait for the other instances to drop their entries (`failures.md`). A request right after the
/// update may therefore still get the old product.
struct CheckUpdate: Check {
    let letter = "b"
    let name = "an update reaches every other instance"
    private static let updates = 30
    /// How often each instance reads the product before the update. These reads populate the near caches.
    private static let readsBefore = 5
    /// How long an instance may keep returning the old product. An instance that misses an invalidation returns the old product until its
    /// near-cache entry expires. To detect that case, the limit is only a quarter of `CacheOptions.nearFor`.
    private static let stalenessMax = Duration.milliseconds(250)
    private static let timeout = Duration.seconds(5)

    /// How quickly one of the other instances reflected an update.
    private struct Propagation: Sendable {
        /// The time from the update's response to the last request that returned the old product, or nil if no request did.
        var staleFor: Duration?
        /// The time from the update's response to the first response with the new product, or nil if none arrived before the timeout.
        var delay: Duration?
    }

    func run(_ stage: CheckEnvironment) async throws -> CheckOutcome {
        let shops = stage.shops.all
        let ids = Array(try stage.takeProducts(Self.updates))
        var propagations: [Propagation] = []
        for (index, id) in ids.enumerated() {
            propagations += try await Self.update(id, through: shops[index % shops.count], shops: shops)
        }
        let stale = propagations.compactMap(\.staleFor)
        let late = stale.filter { $0 > Self.stalenessMax }.count
        let never = propagations.filter { $0.delay == nil }.count
        let delays = propagations.compactMap { $0.delay?.milliseconds }.sorted()
        let median = delays.isEmpty ? 0 : delays[delays.count / 2]
        return CheckOutcome(
            passed: late == 0 && never == 0,
            detail: "\(Self.updates) updates, \(propagations.count) first reads on other instances: \(stale.count) stale, "
                + "\(late) still stale after \(decimal(Self.stalenessMax.milliseconds, 0)) ms, "
                + "new value visible after \(decimal(median, 1)) ms (median), \(decimal(delays.last ?? 0, 1)) ms (max)"
                + (never > 0 ? "; \(never) still stale after \(Self.timeout)" : ""),
            figures: [
                "updates": Double(Self.updates), "nextAnswers": Double(propagations.count), "oldAnswers": Double(stale.count),
                "lateAnswers": Double(late), "neverNew": Double(never),
                "newAfterMillisecondsMedian": median, "newAfterMillisecondsMax": delays.last ?? 0,
            ]
        )
    }

    @concurrent private static func update(_ id: Int, through writer: ShopProcess, shops: [ShopProcess]) async throws -> [Propagation] {
        for shop in shops {
            let client = ShopClient(shop)
            for _ in 0..<readsBefore {
                _ = try await client.product(id)
            }
        }
        let others = shops.filter { $0 !== writer }
        // Connect before the update, so that the first read follows it as closely as possible.
        let connections = try await others.asyncMap { try await HTTPConnection.open(port: try await $0.httpPort()) }
        defer {
            for connection in connections {
                connection.close()
            }
        }

        let client = ShopClient(writer)
        var product = try await client.product(id)
        product.priceCents += 1
        product.stock = 1_000_000 + id
        try await client.update(product)
        let updatedAt = ContinuousClock.now

        let expected = "\"stock\":\(product.stock)"
        return try await withThrowingTaskGroup(of: Propagation.self) { group in
            for connection in connections {
                group.addTask { try await poll(connection, id: id, for: expected, since: updatedAt) }
            }
            return try await group.reduce(into: []) { $0.append($1) }
        }
    }

    private static func poll(
        _ connection: HTTPConnection,
        id: Int,
        for expected: String,
        since start: ContinuousClock.Instant
    ) async throws -> Propagation {
        var staleFor: Duration?
        while ContinuousClock.now - start < timeout {
            let sentAt = ContinuousClock.now - start
            let response = try await connection.send(.GET, "/products/\(id)")
            guard response.status == 200 else {
                throw UnexpectedResponse(request: "GET /products/\(id)", status: response.status, text: String(buffer: response.body))
            }
            if String(buffer: response.body).contains(expected) {
                return Propagation(staleFor: staleFor, delay: ContinuousClock.now - start)
            }
            staleFor = sentAt
            try await Task.sleep(for: .milliseconds(1))
        }
        return Propagation(staleFor: staleFor, delay: nil)
    }
}
