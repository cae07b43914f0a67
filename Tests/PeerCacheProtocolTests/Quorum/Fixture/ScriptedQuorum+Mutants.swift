import PeerCacheCore
import PeerCacheProtocol
import PeerCacheStore

/// Injects bugs into the voters. The voters run the library's unmodified `VoterMachine`, so each bug tampers with the machine's inputs,
/// outputs or state.
extension ScriptedQuorum {
    /// The quorum sizes that the voter machines are configured with.
    var voterQuorumSizes: QuorumSizes {
        guard mutant == .sealQuorumIsMajority else { return quorumSizes }
        // The seal quorum cannot be set directly, because it is derived from the read and write quorums. Raising both of those to at least
        // a majority makes the seal quorum a simple majority. Never lower either of them, because that would inject a different bug.
        var sizes = quorumSizes
        let majority = sizes.copies / 2 + 1
        sizes.readFrom = max(sizes.readFrom, majority)
        sizes.ackedBy = max(sizes.ackedBy, majority)
        return sizes
    }

    /// Whether a peer takes part in reads and writes of the key.
    mutating func actsAsVoter(_ peer: Int) -> Bool {
        switch mutant {
        case .votesAtOnce:
            return peers[peer].machine.assignedSlots.contains(key.slot)
        case .placementCheckOnly:
            guard peers[peer].machine.assignedSlots.contains(key.slot) else { return false }
            return mergeIfPlacementIsAgreed(peer)
        default:
            return votes(peer)
        }
    }

    /// Returns whether enough of the slot's current voters use the same placement as `peer`. If they do, `peer` also merges their entries
    /// into its store.
    private mutating func mergeIfPlacementIsAgreed(_ peer: Int) -> Bool {
        let placement = peers[peer].machine.placement
        let voters = placement.peers(of: key.slot, copies: quorumSizes.copies).compactMap(index(of:))
        let agreeing = voters.filter { peers[$0].isAlive && peers[$0].machine.placement.digest == placement.digest }
        guard agreeing.count >= quorumSizes.votersMin else { return false }
        if peers[peer].mergedPlacement == placement.digest {
            return true
        }
        peers[peer].mergedPlacement = placement.digest

        let store = peers[peer].store
        let pull = PullRequest(slots: [key.slot], bucket: 0)
        let context = batchContext(peer)
        for other in agreeing where other != peer {
            guard let batch = transferBatch(other, pull) else { continue }
            _ = batch.withUnsafeBytes { try? store.merge($0, request: pull, isPossiblyStale: true, context) }
        }
        return true
    }

    /// Returns whether a peer merges a transfer batch from `other`. A mutant may skip the merge but still tell the `VoterMachine` that the
    /// batch was merged.
    mutating func mergesBatch(_ peer: Int, from other: Int) -> Bool {
        switch mutant {
        case .votesAtOnce:
            return false
        case .syncFromOne:
            let source = peers[peer].source ?? other
            peers[peer].source = source
            return source == other
        default:
            return true
        }
    }

    /// Returns a peer's response to a seal.
    mutating func answer(_ peer: Int, _ seal: Seal) -> SealResponse? {
        guard mutant == .openListsKept else {
            return peers[peer].machine.answer(seal)
        }
        // Answer from a copy, so that the seal is not recorded.
        var machine = peers[peer].machine
        return machine.answer(seal)
    }

    /// Makes a peer's `VoterMachine` falsely record that it has voted under its current placement. Called before the placement changes.
    mutating func recordFalseVote(_ peer: Int) {
        guard mutant == .nonVotersSpeak else { return }
        let slot = key.slot
        let machine = peers[peer].machine
        guard machine.assignedSlots.contains(slot), !machine.voting.contains(slot) else { return }

        let voters = machine.placement.peers(of: slot, copies: quorumSizes.copies).sorted()
        let known = machine.lists[slot.index]
        var list = known[voters] ?? VoterList(voters: voters)
        list.adoptedAt = reading(peer)
        list.closingPlacements = []
        list.votedPlacements = (list.votedPlacements + [machine.placement.digest]).suffix(VoterList.placementsMax)
        list.votedAt = (list.votedAt + [.zero]).suffix(VoterList.placementsMax)
        peers[peer].machine.lists[slot.index] = OpenLists(known.lists.filter { $0.voters != voters } + [list])
    }

    /// Erases the voter lists of a released slot. Called after each machine input.
    mutating func discardSuccessors(_ peer: Int) {
        guard mutant == .forgetsSuccessors, !peers[peer].machine.storedSlots.contains(key.slot) else { return }
        peers[peer].machine.lists[key.slot.index] = OpenLists()
    }
}
