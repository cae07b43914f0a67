import PeerCacheCore
internal import PeerCacheProtocol
internal import PeerCacheStore

/// Injects bugs into the voters. The voters run the library's unmodified `VoterMachine`, so the simulator creates each bug by tampering
/// with the machine's inputs, outputs or state.
extension SimulatedQuorum {
    /// The quorum sizes that the voter machines are configured with.
    var voterQuorumSizes: QuorumSizes {
        var sizes = scenario.quorumSizes
        guard scenario.mutant == .sealQuorumIsMajority else { return sizes }
        // The seal quorum cannot be set directly, because it is derived from the read and write quorums. Raising both of those to at least
        // a majority makes the seal quorum a simple majority. Never lower either of them, because that would inject a different bug.
        let majority = sizes.copies / 2 + 1
        sizes.readFrom = max(sizes.readFrom, majority)
        sizes.ackedBy = max(sizes.ackedBy, majority)
        return sizes
    }

    /// Whether a peer takes part in reads and writes of a slot.
    mutating func votes(_ index: Int, on slot: Slot) -> Bool {
        switch scenario.mutant {
        case .votesAtOnce:
            peers[index].machine.assignedSlots.contains(slot)
        case .placementCheckOnly:
            peers[index].machine.assignedSlots.contains(slot) && isPlacementAgreed(index, slot)
        default:
            peers[index].machine.voting.contains(slot)
        }
    }

    /// Returns whether enough of the slot's current voters use the same placement as the peer at `index`. If they do, that peer also merges
    /// their entries into its store.
    private mutating func isPlacementAgreed(_ index: Int, _ slot: Slot) -> Bool {
        let placement = peers[index].machine.placement
        let others = placement.peers(of: slot, copies: scenario.quorumSizes.copies).compactMap { id in
            peers.firstIndex { $0.id == id && $0.isAlive && $0.machine.placement.digest == placement.digest }
        }
        guard others.count >= scenario.quorumSizes.votersMin else { return false }
        if peers[index].mergedPlacement == placement.digest {
            return true
        }
        peers[index].mergedPlacement = placement.digest
        let pull = PullRequest(slots: [slot], bucket: 0)
        let context = context(index)
        for page in others.filter({ $0 != index }).compactMap({ page($0, pull) }) {
            _ = page.withUnsafeBytes { try? peers[index].store.merge($0, request: pull, isPossiblyStale: true, context) }
        }
        return true
    }

    /// Returns whether a peer merges a transfer batch from `other`. A mutant may skip the merge but still tell the `VoterMachine` that the
    /// batch was merged.
    mutating func mergesBatch(_ index: Int, from other: Int) -> Bool {
        switch scenario.mutant {
        case .votesAtOnce:
            return false
        case .syncFromOne:
            let source = peers[index].source ?? other
            peers[index].source = source
            return source == other
        default:
            return true
        }
    }

    /// Returns a peer's response to a seal.
    mutating func answer(_ index: Int, _ seal: Seal) -> SealResponse? {
        guard scenario.mutant == .openListsKept else {
            return peers[index].machine.answer(seal)
        }
        var machine = peers[index].machine  // Answer from a copy, so that the seal is not recorded.
        return machine.answer(seal)
    }

    /// Makes a peer's `VoterMachine` falsely record that it has voted under its current placement. Called before the placement changes.
    mutating func recordFalseVote(_ index: Int) {
        guard scenario.mutant == .nonVotersSpeak, let slot = keys.first?.id.slot else { return }
        let machine = peers[index].machine
        guard machine.assignedSlots.contains(slot), !machine.voting.contains(slot) else { return }
        let voters = machine.placement.peers(of: slot, copies: scenario.quorumSizes.copies).sorted()
        let known = machine.lists[slot.index]
        var list = known[voters] ?? VoterList(voters: voters)
        list.adoptedAt = reading(index)
        list.closingPlacements = []
        list.votedPlacements = (list.votedPlacements + [machine.placement.digest]).suffix(VoterList.placementsMax)
        list.votedAt = (list.votedAt + [0]).suffix(VoterList.placementsMax)
        peers[index].machine.lists[slot.index] = OpenLists(known.lists.filter { $0.voters != voters } + [list])
    }

    /// Erases the voter lists of a released slot. Called after each machine input.
    mutating func discardSuccessors(_ index: Int) {
        guard scenario.mutant == .forgetsSuccessors, let slot = keys.first?.id.slot, !peers[index].machine.storedSlots.contains(slot) else {
            return
        }
        peers[index].machine.lists[slot.index] = OpenLists()
    }
}
