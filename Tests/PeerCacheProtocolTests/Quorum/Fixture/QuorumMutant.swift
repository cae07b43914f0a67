import Testing

/// A deliberate violation of one rule of the quorum protocol. A test runs its schedule with a mutant to show that the schedule depends on
/// that rule.
enum QuorumMutant {
    // Bugs in the caller's reads and writes.

    /// A write chooses its stamp without first querying the voters.
    case onePhaseStamp
    /// A retried write gets a new stamp.
    case restampOnRefusal
    /// Before a read returns a value, it must write that value back to enough voters. `noWriteBack` skips the write-back.
    /// `lateWriteBack` starts the write-back but returns without waiting for it.
    case noWriteBack
    case lateWriteBack
    /// A loaded value is stamped when the load ends instead of when it starts.
    case leaseAtEnd
    /// The caller counts responses towards its quorum even if they belong to an earlier attempt or an earlier placement.
    case acksSurviveRestart
    /// A write counts a voter towards its quorum even though the voter could not keep the value.
    case countsForgottenAcks

    // Bugs in the store.

    /// Evicting an entry does not raise the eviction watermark.
    case dropWithoutFloor
    /// The receiver of a transfer batch keeps its own entry for a key, even though the sender has evicted a newer entry for that key.
    case blindFloorMerge
    /// If there is no room for a new value, the older value stays in the store.
    case keepOldOnRefusedStore

    // Bugs in how voters handle membership changes.

    /// A new voter starts voting without contacting the former voters.
    case votesAtOnce
    /// A new voter copies data from only one of the former voters.
    case syncFromOne
    /// A new voter starts voting as soon as enough of the slot's current voters agree with it about the placement.
    case placementCheckOnly
    /// A former voter responds to a seal (a new voter's request to take over). However, it does not record the seal, so it forgets that
    /// the new voter may now be voting.
    case openListsKept
    /// A new voter seals only a majority of the former voters, which is not always enough. It can then miss a write that is stored only
    /// on the unsealed voters.
    case sealQuorumIsMajority
    /// Two placements count as the same placement if they have the same members, even if the membership changed in between.
    case idWithoutHistory
    /// A peer was assigned to a slot but never started voting on it. The peer still responds to seals as if it had been a voter.
    case nonVotersSpeak
    /// A peer that releases a slot does not remember which voters took it over.
    case forgetsSuccessors
}

/// Runs a schedule with and without a mutant. Expects a consistency violation only in the run with the mutant.
func expectViolation(of mutant: QuorumMutant, _ play: (QuorumMutant?) throws -> String?) throws {
    let problem = try play(nil)
    #expect(problem == nil)
    let finding = try play(mutant)
    #expect(finding != nil, "\(mutant) causes no violation")
}
