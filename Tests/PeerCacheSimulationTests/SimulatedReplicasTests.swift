import PeerCacheSimulation
import PeerCacheTestTraits
import PeerCacheWireSamples
import Testing

/// Moves slots while keys are written and read. A read must never return a value that was overwritten before the read began. All replicas
/// must agree in the end.
@Suite(.parallel) struct SimulatedReplicasTests {
    @Test(arguments: Seeds.sweep(1...3)) func readsStayFreshThroughDeploysAndCrashes(seed: UInt64) throws {
        try expectNoProblem(seed)
    }

    /// No increment is lost or applied twice while peers join and leave.
    @Test(arguments: Seeds.sweep(1...4)) func countersLoseNothing(seed: UInt64) throws {
        var scenario = SimulatedReplicas.Scenario(counting: seed)
        scenario.operations = 600
        scenario.changeInterval = 50..<600
        var simulation = try SimulatedReplicas(scenario)
        try simulation.run()
        #expect(simulation.problem == nil, "PEERCACHE_SEED=\(seed)")
        #expect(simulation.statistics.increments > 200)
    }

    /// Seed 2 covers peers that lose their ownership lease because they are in a minority. They must not regain the lease until they have
    /// learned that the other peers are alive.
    @Test(arguments: Seeds.chosen([2])) func sessionsAndCountersSurviveEveryKindOfFault(seed: UInt64) throws {
        var simulation = try SimulatedReplicas(.init(sessions: seed))
        try simulation.run()
        #expect(simulation.problem == nil, "PEERCACHE_SEED=\(seed)")
        #expect(simulation.statistics.increments > 50)
        #expect(simulation.statistics.sessionReads > 50)
    }

    @Test(arguments: Seeds.sweep(1...2)) func sessionsSurviveInFullStores(seed: UInt64) throws {
        var simulation = try SimulatedReplicas(.init(full: seed))
        try simulation.run()
        #expect(simulation.problem == nil, "PEERCACHE_SEED=\(seed)")
        #expect(simulation.statistics.evictions > 500)
    }

    @Test(.sweep, arguments: SimulatedReplicas.Mutant.allCases)
    func violationOfEachRuleIsFound(mutant: SimulatedReplicas.Mutant) throws {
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

    @Test(arguments: Seeds.sweep(1...12)) func nearEntryIsNeverStaleForLongerThanNearFor(seed: UInt64) throws {
        var simulation = try SimulatedReplicas(.init(near: seed))
        try simulation.run()
        #expect(simulation.problem == nil, "PEERCACHE_SEED=\(seed)")
        #expect(simulation.statistics.nearExtensions > 50)
    }

    /// A peer is paused, is replaced, and then resumes. No value that the other peers have may be lost.
    @Test(arguments: Seeds.sweep(1...3)) func pausedPeerCausesNoDataLoss(seed: UInt64) throws {
        var simulation = try SimulatedReplicas(.init(pausing: seed))
        try simulation.run()
        #expect(simulation.problem == nil, "PEERCACHE_SEED=\(seed)")
        #expect(simulation.statistics.pauses > 0)
    }

    /// Two of three replicas acknowledge a write while one replica is paused. The write must survive the crash of either replica that
    /// acknowledged it.
    @Test(arguments: Seeds.sweep(1...6)) func acknowledgedWriteSurvivesCrash(seed: UInt64) throws {
        var simulation = try SimulatedReplicas(.init(acknowledging: seed))
        try simulation.run()
        #expect(simulation.problem == nil, "PEERCACHE_SEED=\(seed)")
        #expect(simulation.statistics.crashes > 0)
        #expect(simulation.statistics.replays > 0)
    }

    /// Covers tag removals, expiry, failing loaders and `getOrLoad`. A read must never return a value that was replaced or removed before
    /// the read began.
    @Test(arguments: Seeds.sweep(1...4)) func removedValuesAreNeverRead(seed: UInt64) throws {
        var scenario = SimulatedReplicas.Scenario(loading: seed)
        scenario.operations = 600
        scenario.changeInterval = 50..<600
        var simulation = try SimulatedReplicas(scenario)
        try simulation.run()
        #expect(simulation.problem == nil, "PEERCACHE_SEED=\(seed)")
        #expect(scenario.tags == 0 || simulation.statistics.tagRemovals > 5)
        #expect(!scenario.expires || simulation.statistics.expiredHits > 0)
    }

    /// Covers two levels of derived values. Once a write and its removals are confirmed, no level may return an older version.
    @Test(arguments: Seeds.sweep(1...5)) func derivedValuesAreNeverStale(seed: UInt64) throws {
        var scenario = SimulatedReplicas.Scenario(deriving: seed)
        scenario.operations = 1_000
        var simulation = try SimulatedReplicas(scenario)
        try simulation.run()
        #expect(simulation.problem == nil, "PEERCACHE_SEED=\(seed)")
        #expect(simulation.statistics.derivedLoads > 20)
        #expect(simulation.statistics.tagRemovals > 20)
    }

    /// A replica misses a write. Before the replica catches up, a tag removal deletes the written value.
    @Test func replicaDropsTombstoneThatOwnersWatermarkCovers() throws {
        try expectNoProblem(.init(loading: 86_141))
    }

    /// These seeds guard against specific bugs:
    /// - 28 (also 116, 139 and 191): A peer serves a slot that it lost long ago.
    /// - 41 (also 25 and 125): A regained slot waits for its handoff forever.
    /// - 1528: A replica never catches up.
    /// - 24: A key that was removed on one side of a partition reappears.
    ///
    /// To run thousands of seeds, use `peercache-sim --profile long`, which takes minutes in a release build.
    @Test(arguments: [24, 28, 41, 1528] as [UInt64]) func regressionSeedsPass(seed: UInt64) throws {
        try expectNoProblem(seed)
    }

    /// An owner accepts writes while it is fetching a slot. It must keep those writes if another partition cuts it off from the peers that
    /// it is fetching from.
    @Test func consecutivePartitionsLoseNoWrites() throws {
        var scenario = SimulatedReplicas.Scenario(mixed: 9_299)
        scenario.operations = 300
        scenario.changeInterval = 50..<400
        scenario.splits = true
        try expectNoProblem(scenario)
    }

    /// An owner can lose a slot while it is still fetching that slot. That peer must still count as the slot's most recent owner.
    /// Otherwise, a read could return a stale value.
    @Test func consecutiveJoinsCauseNoStaleReads() throws {
        var scenario = SimulatedReplicas.Scenario(mixed: 10_079_899)
        scenario.operations = 300
        scenario.changeInterval = 50..<400
        scenario.splits = false
        try expectNoProblem(scenario)
    }

    /// Both replicas of a key crash, one after the other. A write is lost if no other peer had it, but the remaining peers must still
    /// agree.
    @Test func survivorsAgreeAfterAllReplicasCrash() throws {
        var scenario = SimulatedReplicas.Scenario(mixed: 2_152_225)
        scenario.operations = 300
        scenario.changeInterval = 50..<400
        scenario.splits = false
        try expectNoProblem(scenario)
    }

    /// An owner leaves gracefully, and its successor has missed a write. The successor must not serve the value from before that write.
    @Test(arguments: [29, 1_057, 1_093] as [UInt64]) func replicaThatMissedWriteServesNoStaleValueAsOwner(seed: UInt64) throws {
        var scenario = SimulatedReplicas.Scenario(mixed: seed)
        scenario.operations = 300
        scenario.changeInterval = 50..<400
        scenario.splits = false
        scenario.losses = 40
        try expectNoProblem(scenario)
    }

    /// Several peers join and leave at once, with caches that have different `copies`. To run more and longer histories, use `peercache-sim
    /// --profile surge`, which takes minutes in a release build.
    @Test func simultaneousJoinsAndLeavesKeepReplicasConsistent() throws {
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
        let statistics = simulation.statistics
        #expect(statistics.joins + statistics.leaves + statistics.splits > 0)
        #expect(statistics.transferBatches > 0)
        #expect(statistics.hits > 0)
    }
}
