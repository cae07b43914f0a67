import PeerCacheSimulation
import PeerCacheTestTraits
import PeerCacheWireSamples
import Testing

/// Checks three properties of `Everywhere` values:
/// - An instance never replaces its value with an older one.
/// - All instances eventually have the same value.
/// - After a reload, no instance reads a value from before that reload.
@Suite(.parallel) struct SimulatedEverywhereTests {
    @Test(arguments: Seeds.sweep(1...12)) func allInstancesConverge(seed: UInt64) {
        var simulation = SimulatedEverywhere(seed: seed)
        simulation.run()
        #expect(simulation.problem == nil, "PEERCACHE_SEED=\(seed)")
        #expect(simulation.confirmed > 10)
        #expect(simulation.loads > 10)
        #expect(simulation.kills > 0)
        #expect(simulation.cuts > 0)
    }

    /// The simulation must detect these deliberate bugs. Each bug lets a new instance get an outdated value from a peer:
    /// - `answersNonMembers`: The peer responds before it knows that the new instance is a member.
    /// - `confirmsToAll`: The peer has missed a reload, because the reloading instance does not know about the peer.
    @Test(.sweep, arguments: [SimulatedEverywhere.Mutant.answersNonMembers, .confirmsToAll])
    func mutantsAreDetected(mutant: SimulatedEverywhere.Mutant) {
        let seeds = (1...60 as ClosedRange<UInt64>).lazy.filter { seed in
            var simulation = SimulatedEverywhere(seed: seed, mutant: mutant)
            simulation.run()
            return simulation.problem != nil
        }
        #expect(seeds.first != nil)
    }
}
