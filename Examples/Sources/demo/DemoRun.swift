import Foundation
import Synchronization

/// One run of the demo. It starts the shops, the traffic and the live table, and then runs the checks in sequence.
struct DemoRun: Sendable {
    static let checks: [any Check] = [
        CheckSingleFlight(),
        CheckUpdate(),
        CheckTwoWriters(),
        CheckKill(),
        CheckJoin(),
        CheckStop(),
        CheckOutage(),
        CheckPause(),
        CheckPages(),
        CheckAudit(),
        CheckCoordination(),
        // The blocked instance gives up its keys for a while, so the checks that depend on ownership come earlier.
        CheckBlockedPool(),
        CheckFeed(),
        CheckBrokenConnection(),
        CheckLogout(),
    ]

    private let screen: Screen
    private let report: Report
    private let shops: Shops
    private let environment: CheckEnvironment
    private let requestsPerSecond: Int
    private let seed: UInt64
    private let enforcesSpeed: Bool
    private let warmUp: Duration

    /// The shop's 20,000 products are split in two. The traffic uses most of them, and the rest stay uncached until a check needs them.
    private static let trafficProducts = 1...17_500
    private static let checkProducts = 17_501...20_000
    private static let startupTimeout = Duration.seconds(60)

    init(demo: Demo, folder: String, screen: Screen, report: Report) {
        self.screen = screen
        self.report = report
        requestsPerSecond = demo.rate
        seed = demo.seed
        enforcesSpeed = demo.enforceSpeed
        warmUp = Self.warmUp(timeLimit: .seconds(demo.seconds))
        let settings = ShopProcess.Settings(
            executable: Self.shopExecutable,
            database: folder + "/shop.sqlite",
            logFolder: folder,
            cluster: "demo-\(UUID().uuidString.prefix(8))",
            secret: UUID().uuidString
        )
        let hasDefaultRate = demo.rate == Build.current.defaultRate
        let throttle = Throttle(isEnabled: hasDefaultRate && !demo.enforceSpeed, screen: screen)
        let traffic = Traffic(
            zipf: Zipf(ids: Self.trafficProducts, exponent: demo.zipf, seed: demo.seed),
            seed: demo.seed,
            requestsPerSecond: demo.rate,
            callersPerShop: demo.callers,
            throttle: throttle
        )
        shops = Shops(settings: settings, traffic: traffic)
        environment = CheckEnvironment(shops: shops, screen: screen, throttle: throttle, freeProducts: Self.checkProducts)
    }

    /// The path of the `shop` executable, which is built next to the demo's own.
    private static var shopExecutable: String {
        let demoExecutable = Bundle.main.executableURL ?? URL(filePath: CommandLine.arguments[0])
        let folder = demoExecutable.resolvingSymlinksInPath().deletingLastPathComponent()
        return folder.appending(path: "shop").path
    }

    /// Returns how long the traffic fills the cache before the first check. A short time limit leaves more of its time to the checks.
    private static func warmUp(timeLimit: Duration) -> Duration {
        let timeForChecks = Duration.seconds(25)
        let warmUpMin = Duration.seconds(2)
        let warmUpMax = Duration.seconds(8)

        let spareTime = timeLimit - timeForChecks
        let quarterRoundedDown = Duration.seconds((spareTime / 4).components.seconds)
        return min(warmUpMax, max(warmUpMin, quarterRoundedDown))
    }

    /// Runs the demo and returns once all shop processes have exited. Throws if the cluster does not form.
    func run() async throws {
        try await withThrowingTaskGroup(of: Void.self) { group in
            defer { group.cancelAll() }
            group.addTask { await shops.run() }
            let start = CPUSample(shops: [])
            try await startCluster()
            environment.throttle.update(otherProgramsShare: otherProgramsShare(since: start))
            try await shops.database.muteFeed()

            screen.printMessage(LiveTable.legend)
            group.addTask {
                var table = LiveTable(shops: shops, screen: screen)
                await table.run()
            }

            try await Task.sleep(for: warmUp)
            screen.printLatestTable()
            for check in Self.checks {
                screen.printMessage("Next: (\(check.letter)) \(check.name) …")
                report.add(try await result(of: check))
            }
        }
    }

    private func startCluster() async throws {
        screen.printMessage(Build.current.notice)
        screen.printMessage("Starting three instances that share one database …")
        _ = try await shops.start(Shops.initialCount)

        let timeToForm = try await shops.waitForCluster(timeout: Self.startupTimeout)
        screen.printMessage(
            "Cluster formed in \(timeToForm.inMilliseconds()). Background traffic: up to \(requestsPerSecond) requests/s, seed \(seed)."
        )
        let pages = shops.all.compactMap(\.adminAddress).map { "http://\($0)/" }
        screen.printMessage("Admin pages: \(pages.joined(separator: "  "))")
    }

    private func otherProgramsShare(since start: CPUSample?) -> Double? {
        guard let start, let now = CPUSample(shops: shops.all) else { return nil }
        return now.otherProgramsShare(since: start)
    }

    /// Runs one check and turns its errors into a failed result. Throws only on cancellation, in which case the check has no result.
    private func result(of check: any Check) async throws -> CheckResult {
        let start = CPUSample(shops: shops.all)
        defer { environment.throttle.update(otherProgramsShare: otherProgramsShare(since: start)) }
        do {
            environment.hasRefilled.store(false, ordering: .relaxed)
            var outcome = try await check.run(environment)
            if environment.hasRefilled.load(ordering: .relaxed) {
                outcome.speedTarget = SpeedTarget(name: "a read fills the cache", isMet: false)
            }
            let share = otherProgramsShare(since: start)
            return CheckResult(of: check, outcome: outcome, otherProgramsShare: share, enforcesSpeed: enforcesSpeed)
        } catch {
            try Task.checkCancellation()
            return CheckResult(check: check.letter, name: check.name, passed: false, detail: "\(error)", figures: [:])
        }
    }
}
