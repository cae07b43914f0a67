extension SimulatedReplicas {
    /// A deliberate violation of a protocol rule (`protocol.md, "The six rules"`). Mutants test the simulator's checks: for each
    /// mutant, at least one history must fail. A mutant leaves the library's code unchanged and alters only the input to that code.
    package enum Mutant: String, CaseIterable, Sendable {
        /// Rule 1: a new owner serves a slot while it is still taking it over.
        case servesDuringTakeover
        /// Rule 2: an owner does not notice that its lease has lapsed.
        case ignoresLease
        /// Rule 3: a peer that is cut off from the majority keeps serving without waiting.
        case minorityContinues
        /// Rule 3: a starting peer serves while it is still searching for its cluster.
        case servesWhileSearching
        /// Rule 4: a newly started group writes a key that only the established cluster has a value for. When the two merge, that write
        /// removes the established cluster's value.
        case mergeDropsEstablishedValues
        /// Rule 5: reloadable values are not evicted first.
        case evictsWithoutPreference
        /// Rule 5: reads at the owner do not protect the replicas' entries from eviction.
        case replicasIgnoreReads
        /// Rule 6: a placement change gives a call a new deadline.
        case restartsDeadline
        /// Dependencies: derived values are removed before the derived values that they were built from.
        case removesLevelsOutOfOrder
        /// Near cache: a reader accepts a renewal although it has missed an invalidation.
        case renewsDespiteGap
        /// Near cache: a reader treats a failed renewal as confirmed.
        case renewsWithoutResponse

        /// Returns a scenario in which the violation can do harm.
        package func scenario(seed: UInt64) -> Scenario {
            var scenario = self == .evictsWithoutPreference || self == .replicasIgnoreReads ? Scenario(full: seed) : .init(sessions: seed)
            if self == .removesLevelsOutOfOrder {
                scenario = Scenario(deriving: seed)
            }
            if self == .renewsDespiteGap || self == .renewsWithoutResponse {
                scenario = Scenario(near: seed)
            }
            scenario.mutant = self
            scenario.hasLoaders = self != .replicasIgnoreReads
            return scenario
        }
    }
}
