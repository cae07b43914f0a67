import NIOCore
import NIOHTTP1
import ShopAPI

/// Check (b) updates products through one instance. Every other instance must drop its near-cache entry and return the new product.
///
/// An update waits until the other instances have dropped their entries, unless one is slow (`failures.md`). Only on a busy machine
/// may a request right after the update still get the old product.
struct CheckUpdate: Check {
    let letter = "b"
    let name = "an update reaches every other instance"
    private static let updates = 30
    /// How often each instance reads the product before the update. These reads populate the near caches.
    private static let readsBefore = 5
    /// A product that is still old after this long is reported separately, because its invalidation has probably been lost.
    private static let stalenessMax = Duration.milliseconds(250)
    /// How long an instance may return an old value even on a busy machine. This is `CacheOptions.nearFor`.
    static let stalenessWhenBusyMax = Duration.seconds(1)
    private static let timeout = Duration.seconds(5)
    private static let pollInterval = Duration.milliseconds(1)
    /// The updated stock is at least this large, so that it differs from every generated stock.
    private static let updatedStockMin = 1_000_000

    /// How quickly one of the other instances reflected an update.
    private struct Propagation: Sendable {
        /// The time from the update's response to the last request that returned the old product, or nil if no request did.
        var staleFor: Duration?
        /// The time from the update's response to the first response with the new product, or nil if none arrived before the timeout.
        var delay: Duration?
    }

    func run(_ environment: CheckEnvironment) async throws -> CheckOutcome {
        let shops = environment.shops.all
        let ids = Array(try environment.takeProducts(Self.updates))
        var propagations: [Propagation] = []
        for (index, id) in ids.enumerated() {
            propagations += try await Self.update(id, through: shops[index % shops.count], shops: shops)
        }
        return Self.outcome(of: propagations)
    }

    private static func outcome(of propagations: [Propagation]) -> CheckOutcome {
        let staleTimes = propagations.compactMap(\.staleFor)
        let late = staleTimes.count { $0 > stalenessMax }
        let timedOut = propagations.count { $0.delay == nil }
        let delays = propagations.compactMap(\.delay).sorted()
        let medianDelay = delays.isEmpty ? .zero : delays[delays.count / 2]
        let maxDelay = delays.last ?? .zero

        var detail = """
            \(updates) updates, \(propagations.count) first reads on other instances: \(staleTimes.count) stale, \
            \(late) still stale after \(stalenessMax.inMilliseconds()), \
            new value visible after \(medianDelay.inMilliseconds(places: 1)) (median), \(maxDelay.inMilliseconds(places: 1)) (max)
            """
        if timedOut > 0 {
            detail += "; \(timedOut) still stale after \(timeout)"
        }
        return CheckOutcome(
            passed: timedOut == 0 && staleTimes.allSatisfy { $0 <= stalenessWhenBusyMax },
            speedTarget: SpeedTarget(name: "visible at once", isMet: staleTimes.isEmpty),
            detail: detail,
            figures: [
                "updates": Double(updates),
                "nextAnswers": Double(propagations.count),
                "oldAnswers": Double(staleTimes.count),
                "lateAnswers": Double(late),
                "neverNew": Double(timedOut),
                "newAfterMillisecondsMedian": medianDelay.milliseconds,
                "newAfterMillisecondsMax": maxDelay.milliseconds,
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
        let connections = try await others.asyncMap { try await $0.connect() }
        defer {
            for connection in connections {
                connection.close()
            }
        }

        let client = ShopClient(writer)
        var product = try await client.product(id)
        product.priceCents += 1
        product.stock = updatedStockMin + id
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
            try response.require(.ok, request: "GET /products/\(id)")
            if String(buffer: response.body).contains(expected) {
                return Propagation(staleFor: staleFor, delay: ContinuousClock.now - start)
            }
            staleFor = sentAt
            try await Task.sleep(for: pollInterval)
        }
        return Propagation(staleFor: staleFor, delay: nil)
    }
}
