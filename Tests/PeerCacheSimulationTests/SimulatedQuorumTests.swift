import PeerCacheSimulation
import Testing
import PeerCacheTestTraits

@Suite(.parallel) struct SimulatedQuorumTests {
    private static let placements = Result { try PlacementCache() }

    /// Runs strict caches with lost messages, duplicate messages, crashes, partitions and evictions. Each key must behave like a single
    /// linearizable register, except that a read may always miss.
    @Test(arguments: QuorumScenario.Profile.allCases) func historiesAreLinearizable(_ profile: QuorumScenario.Profile) throws {
        let placements = try Self.placements.get()
        var statistics = QuorumStatistics()
        for seed in UInt64(1)...25 {
            var simulation = try SimulatedQuorum(QuorumScenario(seed: seed, profile: profile), placements: placements)
            try simulation.run()
            statistics.add(simulation.statistics)
            if let problem = simulation.problem {
                Issue.record("seed \(seed), profile \(profile): \(problem)")
            }
        }
        // Make sure that the simulation actually exercised the cache.
        #expect(statistics.writes > 0)
        #expect(statistics.hits > 0)
        #expect(statistics.votes > 0)
    }

    /// Each seed produces a situation in which a slot could stay unavailable after all peers have returned:
    /// - 35,299: Some peers bootstrap the slot. The placement then changes briefly, but the slot keeps the same voters. A partition
    ///   follows. Afterwards, all peers know that the slot had no earlier voters.
    /// - 40,433,689: A former voter discards the slot because all new voters have started voting. A partitioned peer does not learn that
    ///   the slot was discarded.
    /// - 70,040,995: Four peers have different placements, and each peer votes alone. All four report that no write can have completed.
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
        let write1 = Event(.write(1), start: 0, end: 10)
        let write2 = Event(.write(2), start: 20, end: 30)
        #expect(history(write1, write2, Event(.read(2), start: 40, end: 50)).isLinearizable)
        #expect(!history(write1, write2, Event(.read(1), start: 40, end: 50)).isLinearizable)
        #expect(history(write1, write2, Event(.read(1), start: 25, end: 50)).isLinearizable)
        // After one read has returned the new value, a later read must not return the old value.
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
