// PeerCacheHistories runs an application on real peers in simulated time, injects faults, and checks what the application observed against
// the guarantees of the manual. A `Scenario` is drawn from a seed, a `Deployment` runs its instances, an `EpisodePlayer` injects the faults,
// and each `Workload` uses and checks one feature. `peercache-sim` is its command line.

import PeerCache
import PeerCacheTestRuntime

/// Runs the history of one ``Scenario``.
///
/// Killed processes are never released, so each history should have an operating-system process of its own.
package struct Simulation: Sendable {
    /// The longest time between two episodes.
    private static let lullMax = Duration.seconds(2)
    /// The time from the last episode to the final reads. It exceeds every delay that the checks allow after a fault.
    private static let aftermath = Duration.seconds(8)

    private let scenario: Scenario
    private let recorder: Recorder
    private let workloads: [any Workload]
    private let deployment: Deployment

    /// - Parameters:
    ///   - isTracing: Whether to print every call, fault and log message.
    ///   - report: Receives the result. The simulated processes are still frozen in memory when it is called.
    package static func run(_ scenario: Scenario, isTracing: Bool, report: @Sendable (HistoryReport) -> Void) async throws {
        try await TestRuntime.run(seed: scenario.seed) { runtime in
            let recorder = Recorder(runtime: runtime, scenario: scenario, isTracing: isTracing)
            report(await Simulation(scenario, recorder).run())
        }
    }

    private init(_ scenario: Scenario, _ recorder: Recorder) {
        self.scenario = scenario
        self.recorder = recorder
        workloads = scenario.makeWorkloads(recorder)
        deployment = Deployment(scenario, workloads: workloads, recorder: recorder)
    }

    private func run() async -> HistoryReport {
        var violations: [String] = []
        let watch = Task { await deployment.watchForTwoGroups() }
        do {
            try await startCluster()
            try await playEpisodes()
            await readEverything()
        } catch {
            violations.append("\(error)")
        }
        watch.cancel()
        if let twoGroups = await watch.value {
            violations.append(twoGroups)
        }
        for instance in deployment.running {
            if let defect = instance.peer?.storeDefect {
                violations.append("The store of instance \(instance.number) is damaged: \(defect)")
            }
            instance.kill()
        }

        let history = recorder.history
        violations += deployment.all.compactMap { instance in instance.failure.map { "Instance \(instance.number) failed: \($0)" } }
        violations += workloads.flatMap { $0.violations(in: history) }
        violations += CallRules.violations(in: history)
        violations += AvailabilityRules.violations(in: history)
        return HistoryReport(history, violations: violations, simulatedTime: recorder.now.sinceStart)
    }

    private func startCluster() async throws {
        for region in scenario.regions {
            for _ in 0..<scenario.instanceCount {
                deployment.startInstance(in: region, phase: .idle)
                await recorder.sleep(upTo: .milliseconds(100))
            }
        }
        try await deployment.recover()
        for instance in deployment.running {
            instance.enter(.serving)
        }
        await deployment.running[0].withEachClient { await $0.prepare() }
        await recorder.sleep(for: Self.lullMax)
    }

    private func playEpisodes() async throws {
        for kind in scenario.episodes {
            await recorder.sleep(upTo: Self.lullMax)
            let region = recorder.shuffled(scenario.regions)[0]
            try await EpisodePlayer(deployment: deployment, recorder: recorder, region: region).play(kind)
        }
    }

    private func readEverything() async {
        await recorder.sleep(for: Self.lullMax)
        for instance in deployment.running {
            instance.enter(.idle)
        }
        await recorder.sleep(for: Self.aftermath - Self.lullMax)
        for instance in deployment.running {
            await instance.withEachClient { await $0.readAll() }
        }
    }
}
