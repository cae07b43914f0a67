import PeerCacheSimulation
import PeerCacheTestTraits
import PeerCacheWireSamples
import Testing

/// Runs clusters under random faults. No invariant may be violated, and all peers must agree on the members once the network has healed.
@Suite(.parallel) struct RandomScenarioTests {
    @Test(arguments: Seeds.sweep(1...64)) func invariantsHoldAndClusterConverges(seed: UInt64) {
        let scenario = Scenario.random(seed: seed)
        let violations = SimulatedCluster(scenario, seed: seed).run()
        guard !violations.isEmpty else { return }
        let smallest = scenario.shrunk(seed: seed)
        Issue.record("PEERCACHE_SEED=\(seed): \(violations.prefix(4))\nfewest faults: \(smallest)")
    }

    @Test(arguments: Seeds.sweep(1...8)) func sameSeedGivesSameRun(seed: UInt64) {
        let scenario = Scenario.random(seed: seed)
        let one = SimulatedCluster(scenario, seed: seed)
        let other = SimulatedCluster(scenario, seed: seed)
        #expect(one.run() == other.run())
        #expect(one.trace == other.trace, "PEERCACHE_SEED=\(seed)")
        #expect(one.counts == other.counts, "PEERCACHE_SEED=\(seed)")
    }
}
