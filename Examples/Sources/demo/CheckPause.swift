import ShopAPI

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
