import PeerCacheSimulation
import Testing
import WireSamples
import PeerCacheTestTraits

/// Checks that no instance's `Everywhere` value goes back in time, that all instances converge, and that none reads an older value after a
/// reload.
@Suite(.parallel) struct SimulatedEverywhereTests {
    @Test(arguments: Seeds.chosen(1...12)) func allInstancesConverge(seed: UInt64) {
        var simulation = SimulatedEverywhere(seed: seed)
        simulation.run()
        #expect(simulation.problem == nil, "PEERCACHE_SEED=\(seed)")
        #expect(simulation.confirmed > 10 && simulation.loads > 10 && simulation.kills > 0 && simulation.cuts > 0)
    }

    /// The simulation must detect these deliberate bugs:
    /// - `answersNonMembers`: A new instance gets an older value from a peer that does not know the instance as a member yet.
    /// - `confirmsToAll`: A new instance gets an older value from a peer that the reloading instance does not know about.
    @Test(arguments: [SimulatedEverywhere.Mutant.answersNonMembers, .confirmsToAll]) func mutantsAreDetected(
        mutant: SimulatedEverywhere.Mutant
    ) {
        let seeds = (1...60 as ClosedRange<UInt64>).lazy.filter { seed in
            var simulation = SimulatedEverywhere(seed: seed, mutant: mutant)
            simulation.run()
            return simulation.problem != nil
        }
        #expect(seeds.first != nil)
    }
}
