import NIOHTTP1
import Synchronization

/// The outcomes of all attempts to increment a counter. The counter starts at zero.
struct Tally {
    /// The count that each acknowledged increment returned.
    var results: [Int] = []
    var rejected = 0
    var indeterminate = 0
    var errors: [String] = []

    /// A lower bound on the number of lost increments. If two increments returned the same count, one of them was lost. The final count
    /// alone might not reveal this loss, because an increment with an unknown outcome may have raised the count as well.
    func lost(finalCount: Int) -> Int {
        let confirmedResults = Set(results.filter { $0 >= 1 && $0 <= finalCount })
        return results.count - confirmedResults.count
    }

    /// A lower bound on the number of extra increments. An extra increment is one that was applied twice, or was rejected but still
    /// applied.
    func countedTwice(finalCount: Int) -> Int {
        max(0, finalCount - results.count - indeterminate - errors.count)
    }
}

/// Increments every counter through every shop in a loop, and records the outcomes.
final class IncrementLoad: Sendable {
    private struct Caller: Hashable {
        var shop: String
        var id: Int
    }

    private struct State {
        var tallies: [Int: Tally] = [:]
        /// The time at which each caller sent its most recent acknowledged increment.
        var lastSuccess: [Caller: ContinuousClock.Instant] = [:]
        var isStopped = false
    }

    private static let interval = Duration.milliseconds(50)
    private static let waitLimit = Duration.seconds(20)

    let ids: [Int]
    private let state = Mutex(State())

    init(_ ids: [Int]) {
        self.ids = ids
    }

    func tally(of id: Int) -> Tally {
        state.withLock { $0.tallies[id] ?? Tally() }
    }

    var total: Tally {
        ids.map(tally).reduce(into: Tally()) { total, tally in
            total.results += tally.results
            total.rejected += tally.rejected
            total.indeterminate += tally.indeterminate
            total.errors += tally.errors
        }
    }

    func stop() {
        state.withLock { $0.isStopped = true }
    }

    /// Waits until each of the shops has acknowledged a new increment of every counter.
    func waitForIncrements(through shops: [ShopProcess], phase: String) async throws {
        let start = ContinuousClock.now
        let callers = shops.flatMap { shop in ids.map { Caller(shop: shop.name, id: $0) } }
        while let caller = firstCaller(among: callers, withoutSuccessSince: start) {
            guard ContinuousClock.now - start < Self.waitLimit else {
                throw CheckSetupError(description: "\(caller.shop) acknowledged no increment of counter \(caller.id) \(phase)")
            }
            try await Task.sleep(for: Self.interval)
        }
    }

    private func firstCaller(among callers: [Caller], withoutSuccessSince start: ContinuousClock.Instant) -> Caller? {
        state.withLock { state in
            callers.first { caller in
                guard let lastSuccess = state.lastSuccess[caller] else { return true }
                return lastSuccess <= start
            }
        }
    }

    /// Runs until it is stopped or cancelled, and then waits for the requests in flight.
    @concurrent func run(through shops: [ShopProcess]) async {
        await withDiscardingTaskGroup { group in
            for shop in shops {
                for id in ids {
                    group.addTask { await self.incrementRepeatedly(id, through: shop) }
                }
            }
        }
    }

    private func incrementRepeatedly(_ id: Int, through shop: ShopProcess) async {
        let client = ShopClient(shop)
        while true {
            try? await Task.sleep(for: Self.interval)
            let isStopped = state.withLock { $0.isStopped }
            if isStopped || Task.isCancelled {
                return
            }
            await increment(id, with: client)
        }
    }

    private func increment(_ id: Int, with client: ShopClient) async {
        let sent = ContinuousClock.now
        do {
            let count = try await client.addView(id)
            state.withLock { state in
                state.tallies[id, default: Tally()].results.append(count)
                state.lastSuccess[Caller(shop: client.shop.name, id: id)] = sent
            }
        } catch {
            state.withLock { state in
                switch (error as? UnexpectedResponse)?.response.status {
                case .serviceUnavailable?:
                    state.tallies[id, default: Tally()].rejected += 1
                case .gatewayTimeout?:
                    state.tallies[id, default: Tally()].indeterminate += 1
                default:
                    state.tallies[id, default: Tally()].errors.append("\(error)")
                }
            }
        }
    }
}
