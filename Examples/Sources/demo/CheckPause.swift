import ShopAPI
import Synchronization

/// Check (h) pauses an owner while its counters are being incremented. No acknowledged increment may be lost or counted twice.
///
/// The other instances declare the owner dead and take over its counters. Meanwhile, increments queue up at the paused owner. When the
/// owner resumes, its own counters are stale, so it must not apply the queued increments to them.
struct CheckPause: Check {
    let letter = "h"
    let name = "an owner is paused for ten seconds while counters are incremented"
    private static let candidates = 1...200
    private static let counters = 8
    private static let pause = Duration.seconds(10)

    func run(_ stage: CheckEnvironment) async throws -> CheckOutcome {
        // Make sure that there are three instances, so that the unpaused ones form a majority.
        let missing = 3 - stage.shops.all.count
        if missing > 0 {
            let started = try await stage.shops.start(missing)
            let names = started.map { $0.name }.joined(separator: " and ")
            stage.screen.printMessage("Starting \(names), so that two of three instances keep running during the pause …")
        }
        _ = try await stage.shops.waitForCluster()
        let shops = stage.shops.all
        let owner = shops[0]
        let ids = try await Self.counters(ownedBy: owner, among: Self.candidates)
        let load = IncrementLoad(ids)

        async let running: Void = load.run(through: shops)
        try await load.waitForIncrements(through: shops, "before the pause")
        let beforePause = load.total.results.count
        let start = ContinuousClock.now
        do {
            owner.pause()
            defer { owner.resume() }
            try await Task.sleep(for: Self.pause / 2)
            // Keep the owner paused until the other instances have taken over its counters. Otherwise, the owner's counters would never
            // become stale. On a busy machine, this wait may extend the pause.
            try await load.waitForIncrements(through: Array(shops.dropFirst()), "during the pause")
            try await Task.sleep(until: start + Self.pause)
        }
        let paused = ContinuousClock.now - start
        let duringPause = load.total.results.count - beforePause
        _ = try await stage.shops.waitForCluster()
        try await load.waitForIncrements(through: shops, "after the pause")
        load.stop()
        await running

        var lost = 0
        var doubled = 0
        let clients = shops.map { ShopClient($0) }
        for id in ids {
            let tally = load.tally(of: id)
            let counts = try await clients.asyncMap { try await $0.views(id) }
            lost += counts.map(tally.lost).max() ?? 0
            doubled += counts.map(tally.countedTwice).max() ?? 0
        }
        let total = load.total
        return CheckOutcome(
            passed: lost == 0 && doubled == 0 && total.errors.isEmpty,
            detail: "\(owner.name) owned \(ids.count) counters and was paused for \(decimal(paused.milliseconds / 1_000, 1)) s: "
                + "of \(total.results.count) acknowledged increments (\(duringPause) during the pause), \(lost) were lost and "
                + "\(doubled) were counted twice; \(total.rejected) were rejected and \(total.indeterminate) had an unknown outcome"
                + (total.errors.first.map { "; \(total.errors.count) failed unexpectedly (\($0))" } ?? ""),
            figures: [
                "counters": Double(ids.count), "pausedMilliseconds": paused.milliseconds, "acknowledged": Double(total.results.count),
                "acknowledgedDuringPause": Double(duringPause), "lost": Double(lost), "countedTwice": Double(doubled),
                "rejected": Double(total.rejected), "indeterminate": Double(total.indeterminate),
                "unexpectedErrors": Double(total.errors.count),
            ]
        )
    }

    private static func counters(ownedBy shop: ShopProcess, among ids: ClosedRange<Int>) async throws -> [Int] {
        let client = ShopClient(shop)
        var owned: [Int] = []
        for id in ids where owned.count < counters {
            if try await client.viewsExplanation(id).owner == shop.peer {
                owned.append(id)
            }
        }
        guard !owned.isEmpty else {
            throw CheckSetupError(description: "\(shop.name) owns none of \(ids.count) counters")
        }
        return owned
    }
}

/// The outcomes of all attempts to increment a counter. The counter starts at zero.
private struct Tally {
    /// The count that each acknowledged increment returned.
    var results: [Int] = []
    var rejected = 0
    var indeterminate = 0
    var errors: [String] = []

    /// A lower bound on the number of lost increments. If two increments returned the same count, one of them was lost. The final count
    /// alone might not reveal this loss, because an increment with an unknown outcome may have raised the count as well.
    func lost(finalCount: Int) -> Int {
        results.count - Set(results.filter { (1..<finalCount + 1).contains($0) }).count
    }

    /// A lower bound on the number of extra increments. An extra increment is one that was applied twice, or was rejected but still
    /// applied.
    func countedTwice(finalCount: Int) -> Int {
        max(0, finalCount - results.count - indeterminate - errors.count)
    }
}

/// Increments every counter through every shop in a loop, and records the outcomes.
private final class IncrementLoad: Sendable {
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
    private let ids: [Int]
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
    func waitForIncrements(through shops: [ShopProcess], _ phase: String) async throws {
        let start = ContinuousClock.now
        let callers = shops.flatMap { shop in ids.map { Caller(shop: shop.name, id: $0) } }
        while let caller = state.withLock({ state in callers.first { state.lastSuccess[$0] ?? start <= start } }) {
            guard ContinuousClock.now - start < Self.waitLimit else {
                throw CheckSetupError(description: "\(caller.shop) acknowledged no increment of counter \(caller.id) \(phase)")
            }
            try await Task.sleep(for: Self.interval)
        }
    }

    /// Runs until it is stopped or cancelled, and then waits for the requests in flight.
    @concurrent func run(through shops: [ShopProcess]) async {
        await withDiscardingTaskGroup { group in
            for shop in shops {
                for id in ids {
                    group.addTask {
                        let client = ShopClient(shop)
                        while (try? await Task.sleep(for: Self.interval)) != nil, !self.state.withLock({ $0.isStopped }) {
                            await self.increment(id, with: client)
                        }
                    }
                }
            }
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
                switch (error as? UnexpectedResponse)?.status {
                case 503:
                    state.tallies[id, default: Tally()].rejected += 1
                case 504:
                    state.tallies[id, default: Tally()].indeterminate += 1
                default:
                    state.tallies[id, default: Tally()].errors.append("\(error)")
                }
            }
        }
    }
}
