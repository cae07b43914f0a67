import PeerCacheSimulation
import Testing
import PeerCacheTestTraits

@Suite(.parallel) struct SimulatedQuorumTests {
    private static let placements = Result { try PlacementCache() }

    /// Runs strict caches under message loss, duplicates, crashes, partitions and evictions. Every hit must be consistent with a single
    /// register that is allowed to lose its value.
    @Test(arguments: QuorumScenario.Profile.allCases) func historiesAreLinearizable(_ profile: QuorumScenario.Profile) throws {
        let placements = try Self.placements.get()
        var statistics = QuorumStatistics()
        for seed in UInt64(1)...25 {
            var simulation = try SimulatedQuorum(QuorumScenario(seed: seed, profile: profile), placements: placements)
            try simulation.run()
            statistics.add(simulation.statistics)
            if let problem = simulation.problem { Issue.record("seed \(seed), profile \(profile): \(problem)") }
        }
        // Make sure that the simulation actually exercised the cache.
        #expect(statistics.writes > 0 && statistics.hits > 0 && statistics.votes > 0)
    }

    /// Each seed produces a situation in which a slot could stay unavailable after all peers have returned:
    /// - 35,299: Some peers bootstrap the slot. A short-lived placement then has the same voters, and a partition follows. Afterwards, all
    ///   peers know that there is no older voter list.
    /// - 40,433,689: A former voter discards the slot because all new voters are voting. A partitioned peer does not learn of this.
    /// - 70,040,995: Four peers each vote alone under different placements, and all report that no write can have completed.
    @Test(arguments: [35_299, 40_433_689, 70_040_995] as [UInt64]) func allSlotsAreAvailableOnceAllPeersReturn(_ seed: UInt64) throws {
        var simulation = try SimulatedQuorum(QuorumScenario(seed: seed, profile: .split), placements: Self.placements.get())
        try simulation.run()
        #expect(simulation.problem == nil)
        #expect(simulation.statistics.nonVotingRuns == 0)
    }

    @Test func checkerRecognizesLinearizableHistories() {
        typealias Event = RegisterHistory.Event
        func history(_ events: Event...) -> RegisterHistory {
            var history = RegisterHistory()
            history.events = events
            return history
        }
        let write1 = Event(.write(1), start: 0, end: 10), write2 = Event(.write(2), start: 20, end: 30)
        #expect(history(write1, write2, Event(.read(2), start: 40, end: 50)).isLinearizable)
        #expect(!history(write1, write2, Event(.read(1), start: 40, end: 50)).isLinearizable)
        #expect(history(write1, write2, Event(.read(1), start: 25, end: 50)).isLinearizable)
        // A read must not return the old value after another has returned the new one.
        let long = Event(.write(2), start: 20, end: 90)
        #expect(!history(write1, long, Event(.read(2), start: 40, end: 50), Event(.read(1), start: 60, end: 70)).isLinearizable)
        // A removal counts as a write. An unanswered removal may take effect at any later time.
        let removal = Event(.write(nil), start: 20, end: 30)
        #expect(!history(write1, removal, Event(.read(1), start: 40, end: 50)).isLinearizable)
        let unknown = Event(.write(nil), start: 20, end: .max)
        #expect(history(write1, unknown, Event(.read(1), start: 40, end: 50)).isLinearizable)
        // A read must not return a value that was never written.
        #expect(!history(write1, Event(.read(7), start: 40, end: 50)).isLinearizable)
    }
}
