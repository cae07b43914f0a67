internal import PeerCacheCore

/// Slots that this peer lost: it keeps their entries until all new voters vote.
extension VoterMachine {
    /// Asks the voters of slots that this peer has lost, or votes on itself, whether they vote. When all do, nobody needs the former lists.
    mutating func query(_ effects: inout [Effect]) {
        guard queryAt.map({ $0 <= now }) ?? true else { return }
        queryAt = now + configuration.queryEvery
        var wanted = SortedMap<PeerID, SlotSet>()
        for slot in unfinished.slots {
            for peer in finish(slot, &effects) where present.contains(peer) { wanted.insert(slot, for: peer) }
        }
        for (peer, slots) in zip(wanted.keys, wanted.values) where !isQuerying(peer) {
            let all = slots.slots
            for start in stride(from: 0, to: all.count, by: Seal.slotsMax) {
                let part = SlotSet(all[start..<min(all.count, start + Seal.slotsMax)])
                call(.seal(Seal(placement: placement.digest, slots: part, isQuery: true)), of: peer, as: .query(peer, part), &effects)
            }
        }
    }

    private func isQuerying(_ peer: PeerID) -> Bool {
        calls.values.contains { if case .query(peer, _) = $0 { true } else { false } }  // The order does not matter.
    }

    /// Slots for which this peer keeps entries or lists only until all of their voters vote.
    private var unfinished: SlotSet { held.subtracting(mine).union(listed).subtracting(silent).subtracting(left) }

    /// Drops what is kept for a slot if all of its voters vote. This should happen promptly, because every list that is still open at the
    /// next placement change makes that change slower.
    ///
    /// - Returns: The voters that are not known to vote yet.
    @discardableResult private mutating func finish(_ slot: Slot, _ effects: inout [Effect]) -> [PeerID] {
        let voters = voters(slot)
        let silent = voters.filter { $0 != me && told[$0]?.voting.contains(slot) != true }
        if silent.isEmpty, !voters.isEmpty {
            if voting.contains(slot) { close(slot) } else { forget(slot, &effects) }
        }
        return silent
    }

    mutating func queryAnswered(by peer: PeerID, asked slots: SlotSet, _ answer: Answer, _ effects: inout [Effect]) {
        guard case .sealed(let answer) = answer else { return }
        told.change(peer, default: Told()) { $0.voting.formUnion(answer.voting.intersection(slots)) }
        for slot in answer.voting.intersection(slots).intersection(unfinished).slots { finish(slot, &effects) }
    }

    /// All voters vote. Whoever is asked from now on has left this list or a later one, so the former lists need no mention.
    private mutating func close(_ slot: Slot) {
        lists[slot.index] = OpenLists()
        listed.remove(slot)
    }

    /// The new voters know all that this peer knew. It names their list to whoever asks it, until it sees that all voters of a later list vote, or
    /// votes itself.
    private mutating func forget(_ slot: Slot, _ effects: inout [Effect]) {
        close(slot)
        lists[slot.index] = OpenLists([VoterList(voters: voters(slot), since: since)])
        listed.insert(slot)
        left.insert(slot)
        founded.insert(slot)
        guard held.contains(slot) else { return }
        held.remove(slot)
        forgottenAt[slot.index] = now.hlc
        effects.append(.forget(slot))
    }
}
