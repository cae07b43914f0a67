package import PeerCacheCore

/// Passes a slot directly from a serving owner to its successor (`protocol.md, "Orderly handoffs"`). No third member can be serving such a
/// slot, so the successor need not wait for members that are late.
extension ReplicaMachine {
    /// The handoffs in which this peer takes part. It forgets them whenever it may have been out of contact with its cluster.
    struct Handoffs: Sendable {
        /// The slots that this peer served until they moved to their current owners.
        var outgoing = SlotSet()
        /// The outgoing slots whose new owners have not asked for a report yet.
        var unfenced = SlotSet()
        /// For each member, the slots that have moved from it to this peer. Slots that are served by now stay until the next round.
        var incoming = SortedMap<PeerID, SlotSet>()

        mutating func endOutgoing(_ slot: Slot) {
            outgoing.remove(slot)
            unfenced.remove(slot)
        }

        mutating func keepIncoming(_ kept: SlotSet) {
            incoming.updateAll { _, slots in slots = slots.intersection(kept) }
            incoming.removeAll { _, slots in slots.isEmpty }
        }
    }

    /// The slots that this peer has lost, but whose values are still current, because their new owners cannot accept writes yet.
    package var unfencedSlots: SlotSet { handoffs.unfenced }

    /// Call this when a slot's owner has changed, before the slot leaves its phase.
    mutating func recordHandoff(of slot: Slot, from oldOwner: PeerID?, newRank: UInt8) {
        guard let oldOwner else { return }
        if states[slot].phase == .owner, !placement.isEmpty {
            handoffs.outgoing.insert(slot)
            handoffs.unfenced.insert(slot)
            return
        }
        handoffs.endOutgoing(slot)
        if newRank == Rank.owner, present.contains(oldOwner) {
            handoffs.incoming.insert(slot, for: oldOwner)
        }
    }

    /// Finds the orderly handoffs after a report has arrived. A round that has all its reports does not need them.
    mutating func findOrderlyHandoffs() {
        takeover?.handedOff = SortedMap()
        guard let round = takeover, !round.pending.isEmpty else { return }
        for (peer, slots) in handoffs.incoming where round.reports.contains(peer) {
            let orderly = slots.intersection(round.slots).slots.filter { isHandedOff($0, by: peer, in: round) }
            takeover?.handedOff[peer] = SlotSet(orderly)
        }
    }

    /// Starts to transfer the slots that their previous owners have handed off, if a minority of the members is late with its reports.
    mutating func startOrderlyHandoffs(of round: Takeover, isEmpty: (Slot) -> Bool, _ effects: inout [Effect]) {
        let hasMajority = round.reports.count + 1 > round.pending.count
        guard hasMajority, round.reportsDueAt <= now else { return }

        var orderly = SlotSet()
        for slots in round.handedOff.values {
            orderly.formUnion(slots.intersection(round.slots))
        }
        guard !orderly.isEmpty else { return }

        takeover?.slots.subtract(orderly)
        for peer in round.pending.keys where !newMembers.contains(peer) {
            newMembers.append(peer)
        }
        startTransfers(of: orderly, in: round, isEmpty: isEmpty, &effects)
    }

    /// Whether the previous owner reports that it was the last to serve the slot, and no known copy contradicts it.
    private func isHandedOff(_ slot: Slot, by previousOwner: PeerID, in round: Takeover) -> Bool {
        guard let report = round.reports[previousOwner], report.handedOff.contains(slot) else { return false }
        guard let base = report[slot], base.isLastOwner, !base.isStale, base.origin == origin else { return false }
        // The previous owner may have skipped placements in which this peer served the slot and passed it on.
        guard base.term > states[slot].servedTerm else { return false }

        func agrees(_ copy: SlotCopy?) -> Bool {
            guard let copy else { return true }
            let isFromSameGroup = copy.origin == .zero || copy.origin == origin
            return isFromSameGroup && copy.term <= base.term
        }
        return agrees(states[slot].copy) && round.reports.values.allSatisfy { agrees($0[slot]) }
    }
}
