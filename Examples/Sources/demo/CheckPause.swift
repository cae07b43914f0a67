import ShopAPI

/// Check (h) pauses an owner while its counters are being incremented. No acknowledged increment may be lost or counted twice.
///
/// The other instances declare the owner dead and take over its counters. Meanwhile, increments queue up at the paused owner. When the
/// owner resumes, its own counters are stale, so it must not apply the queued increments to them.
struct CheckPause: Check {
    let letter = "h"
    let name = "an owner is paused for ten seconds while counters are incremented"
    private static let candidates = 1...200
    private static let countersMax = 8
    private static let pauseMin = Duration.seconds(10)

    private struct Pause {
        var duration: Duration
        /// The number of increments that were acknowledged during the pause.
        var increments: Int
    }

    func run(_ environment: CheckEnvironment) async throws -> CheckOutcome {
        try await environment.startMissingShops()
        let shops = environment.shops.all
        let owner = shops[0]
        let ids = try await Self.counters(ownedBy: owner, among: Self.candidates, atMost: environment.throttle.reduced(Self.countersMax))
        let load = IncrementLoad(ids)

        async let running: Void = load.run(through: shops)
        try await load.waitForIncrements(through: shops, phase: "before the pause")
        let pause = try await Self.pause(owner, others: Array(shops.dropFirst()), under: load)
        try await environment.shops.waitForCluster()
        try await load.waitForIncrements(through: shops, phase: "after the pause")
        load.stop()
        await running

        return try await Self.outcome(of: load, pause: pause, owner: owner, shops: shops)
    }

    private static func pause(_ owner: ShopProcess, others: [ShopProcess], under load: IncrementLoad) async throws -> Pause {
        let incrementsBefore = load.total.results.count
        let start = ContinuousClock.now
        try await owner.whilePaused {
            try await Task.sleep(for: pauseMin / 2)
            // Keep the owner paused until the other instances have taken over its counters. Otherwise, the owner's counters would never
            // become stale. On a busy machine, this wait may extend the pause.
            try await load.waitForIncrements(through: others, phase: "during the pause")
            try await Task.sleep(until: start + pauseMin)
        }
        return Pause(duration: ContinuousClock.now - start, increments: load.total.results.count - incrementsBefore)
    }

    /// Reads every counter through every shop, and compares it with the increments that the shops acknowledged.
    private static func outcome(of load: IncrementLoad, pause: Pause, owner: ShopProcess, shops: [ShopProcess]) async throws -> CheckOutcome
    {
        var lost = 0
        var countedTwice = 0
        let clients = shops.map { ShopClient($0) }
        for id in load.ids {
            let tally = load.tally(of: id)
            let counts = try await clients.asyncMap { try await $0.views(id) }
            lost += counts.map(tally.lost).max() ?? 0
            countedTwice += counts.map(tally.countedTwice).max() ?? 0
        }

        let total = load.total
        var detail = """
            \(owner.name) owned \(load.ids.count) counters and was paused for \(pause.duration.inSeconds): \
            of \(total.results.count) acknowledged increments (\(pause.increments) during the pause), \
            \(lost) were lost and \(countedTwice) were counted twice; \
            \(total.rejected) were rejected and \(total.indeterminate) had an unknown outcome
            """
        if let first = total.errors.first {
            detail += "; \(total.errors.count) failed unexpectedly (\(first))"
        }
        return CheckOutcome(
            passed: lost == 0 && countedTwice == 0 && total.errors.isEmpty,
            detail: detail,
            figures: [
                "counters": Double(load.ids.count),
                "pausedMilliseconds": pause.duration.milliseconds,
                "acknowledged": Double(total.results.count),
                "acknowledgedDuringPause": Double(pause.increments),
                "lost": Double(lost),
                "countedTwice": Double(countedTwice),
                "rejected": Double(total.rejected),
                "indeterminate": Double(total.indeterminate),
                "unexpectedErrors": Double(total.errors.count),
            ]
        )
    }

    private static func counters(ownedBy shop: ShopProcess, among ids: ClosedRange<Int>, atMost limit: Int) async throws -> [Int] {
        let client = ShopClient(shop)
        var owned: [Int] = []
        for id in ids where owned.count < limit {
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
