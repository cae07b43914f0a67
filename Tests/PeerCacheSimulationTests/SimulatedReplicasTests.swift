import PeerCacheSimulation
import Testing
import WireSamples

/// Slots move while keys are written and read: no read is older than what was written before it began, and in the end all holders agree.
@Suite struct SimulatedReplicasTests {
    @Test(arguments: Seeds.chosen(1...3)) func deploysAndCrashes(seed: UInt64) throws { try expectNoProblem(seed) }

    /// No increment is lost or counts twice while peers come and go.
    @Test(arguments: Seeds.chosen(1...4)) func countersLoseNothing(seed: UInt64) throws {
        var scenario = SimulatedReplicas.Scenario(counting: seed)
        (scenario.operations, scenario.changesEvery) = (600, 50..<600)
        var simulation = try SimulatedReplicas(scenario)
        try simulation.run()
        #expect(simulation.problem == nil, "PEERCACHE_SEED=\(seed)")
        #expect(simulation.figures.counted > 200)
    }

    /// Seed 2 once showed a minority that regained its lease before it had learned that the others were alive.
    @Test(arguments: Seeds.chosen([2])) func sessionsAndCountersSurviveEveryKindOfFault(seed: UInt64) throws {
        var simulation = try SimulatedReplicas(.init(sessions: seed))
        try simulation.run()
        #expect(simulation.problem == nil, "PEERCACHE_SEED=\(seed)")
        #expect(simulation.figures.counted > 50 && simulation.figures.sessionReads > 50)
    }

    @Test(arguments: Seeds.chosen(1...2)) func sessionsSurviveInFullStores(seed: UInt64) throws {
        var simulation = try SimulatedReplicas(.init(full: seed))
        try simulation.run()
        #expect(simulation.problem == nil, "PEERCACHE_SEED=\(seed)")
        #expect(simulation.figures.evictions > 500)
    }

    @Test(arguments: SimulatedReplicas.Mutant.allCases) func violationOfEachRuleIsFound(mutant: SimulatedReplicas.Mutant) throws {
        let isFound = try (1...20 as ClosedRange<UInt64>).contains { seed in
            var scenario = mutant.scenario(seed: seed)
            var simulation = try SimulatedReplicas(scenario)
            try simulation.run()
            guard simulation.problem != nil else { return false }
            scenario.mutant = nil
            var control = try SimulatedReplicas(scenario)
            try control.run()
            #expect(control.problem == nil, "seed \(seed) passes without the violation")
            return true
        }
        #expect(isFound)
    }

    /// A peer stands still, is replaced and comes back: nothing is lost that the others have.
    @Test(arguments: Seeds.chosen(1...3)) func peersThatStandStill(seed: UInt64) throws {
        var simulation = try SimulatedReplicas(.init(pausing: seed))
        try simulation.run()
        #expect(simulation.problem == nil, "PEERCACHE_SEED=\(seed)")
        #expect(simulation.figures.pauses > 0)
    }

    /// What two of three holders have confirmed is read after a crash of one of them, also when another one stood still while it was written.
    @Test(arguments: Seeds.chosen(1...6)) func whatIsConfirmedOutlivesACrash(seed: UInt64) throws {
        var simulation = try SimulatedReplicas(.init(acknowledging: seed))
        try simulation.run()
        #expect(simulation.problem == nil, "PEERCACHE_SEED=\(seed)")
        #expect(simulation.figures.crashes > 0 && simulation.figures.replays > 0)
    }

    /// Tags that are removed, expired values, failing loaders and those of callers: no read returns what was replaced or removed before it began.
    @Test(arguments: Seeds.chosen(1...4)) func whatIsRemovedStaysAway(seed: UInt64) throws {
        var scenario = SimulatedReplicas.Scenario(loading: seed)
        (scenario.operations, scenario.changesEvery) = (600, 50..<600)
        var simulation = try SimulatedReplicas(scenario)
        try simulation.run()
        #expect(simulation.problem == nil, "PEERCACHE_SEED=\(seed)")
        #expect(scenario.tags == 0 || simulation.figures.tagRemovals > 5)
        #expect(!scenario.expires || simulation.figures.expiredHits > 0)
    }

    /// A replica misses a write, and the value is removed by its tag before the replica has caught up.
    @Test func replicaDropsTombstoneThatOwnersWatermarkCovers() throws { try expectNoProblem(.init(loading: 86_141)) }

    /// Once each: a peer that lost a slot long ago answered for it (28; also 116, 139, 191); a slot that came back was owed for ever (41;
    /// also 25, 125); a copy stayed behind (1528); what was removed on one side of a division came back (24). Thousands of seeds take
    /// minutes in a release build: `peercache-sim --profile long`.
    @Test(arguments: [24, 28, 41, 1528] as [UInt64]) func onceBroken(seed: UInt64) throws { try expectNoProblem(seed) }

    /// Once broken: an owner that took writes while it gathered a slot forgot them when its sources went in the next division.
    @Test func divisionsThatFollowOneAnother() throws {
        var scenario = SimulatedReplicas.Scenario(mixed: 9_299)
        (scenario.operations, scenario.changesEvery, scenario.splits) = (300, 50..<400, true)
        try expectNoProblem(scenario)
    }

    /// Once broken: an owner that lost its slot while it was fetching did not count as the last owner, and an older value was read.
    @Test func joinsThatFollowOneAnother() throws {
        var scenario = SimulatedReplicas.Scenario(mixed: 10_079_899)
        (scenario.operations, scenario.changesEvery, scenario.splits) = (300, 50..<400, false)
        try expectNoProblem(scenario)
    }

    /// Both holders of a key crash one after another: what only they knew is lost, and the rest still has to agree.
    @Test func allHoldersCrash() throws {
        var scenario = SimulatedReplicas.Scenario(mixed: 2_152_225)
        (scenario.operations, scenario.changesEvery, scenario.splits) = (300, 50..<400, false)
        try expectNoProblem(scenario)
    }

    /// Once broken: a copy that had missed a write became owner and answered with what it had, when the owner before left in order.
    @Test(arguments: [29, 1_057, 1_093] as [UInt64]) func copiesThatMissedWrites(seed: UInt64) throws {
        var scenario = SimulatedReplicas.Scenario(mixed: seed)
        (scenario.operations, scenario.changesEvery, scenario.splits, scenario.losses) = (300, 50..<400, false, 40)
        try expectNoProblem(scenario)
    }

    /// Several peers come and go at once, with caches of different copies. Many seeds, and longer ones, take minutes in a release build:
    /// `peercache-sim --profile surge`.
    @Test func manyAtOnce() throws {
        var scenario = SimulatedReplicas.Scenario(surge: 9)
        scenario.operations = 200
        try expectNoProblem(scenario)
    }

    private func expectNoProblem(_ seed: UInt64) throws {
        var scenario = SimulatedReplicas.Scenario(mixed: seed)
        scenario.losses = 0
        try expectNoProblem(scenario)
    }

    private func expectNoProblem(_ scenario: SimulatedReplicas.Scenario) throws {
        var simulation = try SimulatedReplicas(scenario)
        try simulation.run()
        #expect(simulation.problem == nil, "PEERCACHE_SEED=\(scenario.seed)")
        let figures = simulation.figures
        #expect(figures.joins + figures.leaves + figures.splits > 0 && figures.pages > 0 && figures.hits > 0)
    }
}
