import PeerCacheSimulation
import Testing
import WireSamples

/// Values that every instance has: no instance goes back, all end with the same, and after a reload nobody reads anything older.
@Suite struct SimulatedEverywhereTests {
    @Test(arguments: Seeds.chosen(1...12)) func allEndWithTheSame(seed: UInt64) {
        var simulation = SimulatedEverywhere(seed: seed)
        simulation.run()
        #expect(simulation.problem == nil, "PEERCACHE_SEED=\(seed)")
        #expect(simulation.confirmed > 10 && simulation.loads > 10 && simulation.kills > 0 && simulation.cuts > 0)
    }

    /// Someone who has just joined may have got an older value from one that does not know it, or whom the reloading instance does not know.
    @Test(arguments: [SimulatedEverywhere.Mistake.answersStrangers, .confirmsToAll]) func mistakesAreFound(
        mistake: SimulatedEverywhere.Mistake
    ) {
        let seeds = (1...60 as ClosedRange<UInt64>).lazy.filter { seed in
            var simulation = SimulatedEverywhere(seed: seed, mistake: mistake)
            simulation.run()
            return simulation.problem != nil
        }
        #expect(seeds.first != nil)
    }
}
