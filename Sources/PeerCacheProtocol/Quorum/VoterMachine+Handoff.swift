internal import PeerCacheCore

/// Cleans up after a placement change. If a slot has moved away, this peer keeps the slot's entries until all the new voters are voting.
extension VoterMachine {
    /// Asks other voters whether they have started voting. When all of a slot's voters have started, this peer drops the slot's old state.
    mutating func query(_ effects: inout [Effect]) {
        if let queryAt, now < queryAt {
            return
        }
        queryAt = now + configuration.queryInterval

        var queries = SortedMap<PeerID, SlotSet>()
        for slot in slotsAwaitingCleanup.slots {
            let nonVoting = cleanUpIfAllAreVoting(slot, &effects)
            for peer in nonVoting where present.contains(peer) {
                queries.insert(slot, for: peer)
            }
        }

        for (peer, slots) in queries where !isQuerying(peer) {
            for slice in slots.slots.slices(of: Seal.slotsMax) {
                let part = SlotSet(Array(slice))
                let seal = Seal(placement: placement.digest, slots: part, isQuery: true)
                call(.seal(seal), of: peer, as: .query(peer, part), &effects)
            }
        }
    }

    private func isQuerying(_ peer: PeerID) -> Bool {
        for case .query(peer, _) in calls.values {
            return true
        }
        return false
    }

    /// The slots for which this peer still has old entries or old voter lists. Both are dropped when all of the slot's voters are voting.
    private var slotsAwaitingCleanup: SlotSet {
        let movedAway = storedSlots.subtracting(assignedSlots)
        let withOldState = movedAway.union(slotsWithLists)
        return withOldState.subtracting(nonVotingSlots).subtracting(handedOffSlots)
    }

    /// Drops a slot's old state if all its voters are voting. Call this promptly, because open lists slow down the next placement change.
    /// - Returns: The voters that are not known to be voting yet.
    @discardableResult private mutating func cleanUpIfAllAreVoting(_ slot: Slot, _ effects: inout [Effect]) -> [PeerID] {
        let voters = voters(slot)
        let nonVoting = voters.filter { $0 != me && !responses.isVoting($0, on: slot) }
        if nonVoting.isEmpty, !voters.isEmpty {
            if voting.contains(slot) {
                close(slot)
            } else {
                discard(slot, &effects)
            }
        }
        return nonVoting
    }

    mutating func queryAnswered(by peer: PeerID, requested slots: SlotSet, _ response: Response, _ effects: inout [Effect]) {
        guard case .sealed(let response) = response else { return }
        let nowVoting = response.voting.intersection(slots)
        responses.change(peer, default: PeerResponses()) { $0.voting.formUnion(nowVoting) }
        for slot in nowVoting.intersection(slotsAwaitingCleanup).slots {
            cleanUpIfAllAreVoting(slot, &effects)
        }
    }

    /// Drops a slot's old voter lists. All current voters are voting, so no future seal will ask about those lists.
    private mutating func close(_ slot: Slot) {
        lists[slot.index] = OpenLists()
        slotsWithLists.remove(slot)
    }

    /// Discards a slot that has moved away, because its new voters now have all of this peer's data.
    ///
    /// This peer records who the new voters are, so that it can tell other peers where to fetch the data. The record is needed until this
    /// peer votes on the slot again. If the slot moves on to other peers, the record is replaced when all of those peers are voting.
    private mutating func discard(_ slot: Slot, _ effects: inout [Effect]) {
        lists[slot.index] = OpenLists([VoterList(voters: voters(slot), since: placementTime)])
        slotsWithLists.insert(slot)
        handedOffSlots.insert(slot)
        previouslyVotedSlots.insert(slot)
        guard storedSlots.contains(slot) else { return }
        storedSlots.remove(slot)
        discardedAt[slot.index] = now.reading
        effects.append(.discard(slot))
    }
}
