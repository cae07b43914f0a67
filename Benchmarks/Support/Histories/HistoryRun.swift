internal import PeerCacheSimulation

/// Runs and checks one simulated history for `peercache-sim`. There are two kinds of history. `SimulatedQuorum` runs a short history of a
/// strict cache, which must be linearizable. `SimulatedReplicas` runs a deploy of a primary-backup cache.
public struct HistoryRun: Sendable {
    /// The names of all profiles. The profiles for strict caches come first. The others simulate a primary-backup cache:
    ///
    /// - `fast` is a short deploy without partitions.
    /// - `long` is a deploy with 2,000 operations.
    /// - `counters` is a deploy in which keys are incremented.
    /// - `loads` is a deploy with tags, expired values, failing loaders and caller-supplied loaders.
    /// - `derived` is a deploy with two levels of values that are built from other cached values.
    /// - `pauses` suspends peers for a while.
    /// - `surge` makes several peers join and leave at the same time. Each peer has several caches.
    /// - `sessions` stores values that cannot be reloaded, and checks that they survive every kind of fault.
    /// - `full` adds memory pressure to `sessions`.
    /// - `near` checks that no near-cache entry is stale for longer than `nearFor`.
    public static var profiles: [String] {
        strict + ["fast", "long", "counters", "loads", "derived", "pauses", "surge", "sessions", "full", "near"]
    }

    /// The names of the deliberate bugs that can be injected to verify that the checks detect them.
    public static var mutants: [String] {
        QuorumScenario.Mutant.allCases.map(\.rawValue) + SimulatedReplicas.Mutant.allCases.map(\.rawValue)
    }

    /// A description of the invalid read or final state, or nil if the history is correct.
    public let problem: String?
    /// A hash of all events, which is used to check that runs are deterministic.
    public let hash: UInt64
    /// How often each kind of event occurred. The event names depend on whether the profile simulates a strict or a primary-backup cache.
    public let counters: [(name: String, count: Int)]

    private static var strict: [String] { QuorumScenario.Profile.allCases.map(\.rawValue) }

    /// The state that runs share. It is safe to use from multiple threads.
    public struct Shared: Sendable {
        let placements: PlacementCache

        /// Creates an empty placement cache.
        public init() throws {
            placements = try PlacementCache()
        }
    }

    /// Returns the default profile for a seed. Most seeds get a strict profile, because the other profiles take 200 times as long to run.
    public static func profile(of seed: UInt64) -> String {
        // A scenario chooses its settings by taking the seed modulo small numbers. The divisors here are primes, so the choice of profile
        // is independent of those settings. `surge` is rare because it takes seconds to run.
        if seed % 787 == 0 {
            return "surge"
        }
        if seed % 499 == 0 {
            return "full"
        }
        if seed % 181 == 0 {
            return "sessions"
        }
        if seed % 197 == 0 {
            return "fast"
        }
        if seed % 193 == 0 {
            return "counters"
        }
        if seed % 191 == 0 {
            return "loads"
        }
        if seed % 223 == 0 {
            return "derived"
        }
        if seed % 179 == 0 {
            return "near"
        }
        if seed % 211 == 0 {
            return "pauses"
        }
        return seed % 199 == 0 ? "long" : strict[Int(seed % UInt64(strict.count))]
    }

    /// Runs the history for a seed.
    /// - Parameters:
    ///   - profile: One of ``profiles``. An unknown name is treated like `long`.
    ///   - mutant: One of ``mutants``. A mutant for primary-backup caches has its own scenario, so `profile` is ignored.
    public init(seed: UInt64, profile: String, mutant: String? = nil, shared: Shared, trace: ((String) -> Void)? = nil) throws {
        let replicaMutant = mutant.flatMap { SimulatedReplicas.Mutant(rawValue: $0) }
        if replicaMutant != nil || !Self.strict.contains(profile) {
            var scenario = profile == "surge" ? SimulatedReplicas.Scenario(surge: seed) : .init(mixed: seed)
            if profile == "counters" {
                scenario = .init(counting: seed)
            }
            if profile == "loads" {
                scenario = .init(loading: seed)
            }
            if profile == "derived" {
                scenario = .init(deriving: seed)
            }
            if profile == "pauses" {
                scenario = .init(pausing: seed)
            }
            if profile == "sessions" {
                scenario = .init(sessions: seed)
            }
            if profile == "full" {
                scenario = .init(full: seed)
            }
            if profile == "near" {
                scenario = .init(near: seed)
            }
            if profile == "fast" {
                scenario.operations = 300
                scenario.changeInterval = 50..<400
                // Disable partitions, because they can lose writes. A slot's new owner may be cut off from the previous owners twice in a
                // row. The new owner then discards the writes that it accepted between the two partitions.
                scenario.splits = false
            }
            var simulation = try SimulatedReplicas(replicaMutant?.scenario(seed: seed) ?? scenario)
            simulation.trace = trace
            try simulation.run()
            let statistics = simulation.statistics
            problem = simulation.problem
            hash = simulation.hash
            counters = [
                ("fast hits", statistics.hits), ("fast loads", statistics.loads), ("forwarded reads", statistics.forwardedReads),
                ("joins", statistics.joins), ("leaves", statistics.leaves), ("fast crashes", statistics.crashes),
                ("fast splits", statistics.splits),
                ("pauses", statistics.pauses), ("lapsed leases", statistics.leaseExpiries),
                ("fast losses", statistics.losses), ("repairs", statistics.repairs), ("concurrent joins and leaves", statistics.surges),
                ("isolated joins", statistics.isolatedJoins), ("replica checks", statistics.checks),
                ("increments", statistics.increments), ("increment conflicts", statistics.conflicts),
                ("tag removals", statistics.tagRemovals), ("failed loads", statistics.failedLoads),
                ("expired hits", statistics.expiredHits), ("derived loads", statistics.derivedLoads),
                ("session reads", statistics.sessionReads), ("isolated writes", statistics.isolatedWrites),
                ("fast evictions", statistics.evictions),
                ("near hits", statistics.nearHits), ("near extensions", statistics.nearExtensions),
            ]
            return
        }
        let scenario = QuorumScenario(
            seed: seed,
            profile: QuorumScenario.Profile(rawValue: profile) ?? .mixed,
            mutant: mutant.flatMap { QuorumScenario.Mutant(rawValue: $0) }
        )
        var simulation = try SimulatedQuorum(scenario, placements: shared.placements)
        simulation.trace = trace
        try simulation.run()
        problem = simulation.problem
        hash = simulation.hash
        counters = QuorumStatistics.all.map { ($0.name, simulation.statistics[keyPath: $0.counter]) }
    }
}
