package import PeerCacheCore

/// Runs on the owner, and tells replicas that they have missed writes. A replica handles the notice in ``markStale(_:reportedBy:_:)``.
extension ReplicaMachine {
    /// Records that a write could not be sent to a replica. The replica is notified later that its copy of the slot is stale.
    package mutating func markDirty(_ slot: Slot, at peer: PeerID) {
        guard peer != me, present.contains(peer) else { return }
        missed.insert(slot, for: peer)
        scheduleComparison(slot, at: peer)
    }

    /// For each replica, the slots in which it missed writes. A slot stays listed until the replica has acknowledged the notice.
    var unacknowledgedMisses: SortedMap<PeerID, SlotSet> {
        var all = missed
        // The order does not matter.
        for case .missed(let peer, let slots) in calls.values {
            all.change(peer, default: SlotSet()) { $0.formUnion(slots) }
        }
        return all
    }

    /// Whether a replica may have taken over the slot while this peer was out of contact. Such a replica must not be sent a missed-write
    /// notice. It would mark its newer copy as stale, and the next takeover would start from this peer's older copy.
    private func mayBeSuccessor(_ peer: PeerID, in slot: Slot) -> Bool {
        guard !placement.isEmpty, let own = states[slot].copy, own.isLastOwner else { return false }
        if let remote = takeover?.reports[peer]?[slot] {
            return remote.origin != own.origin || remote.term > own.term
        }
        return states[slot].needsTransfer || states[slot].phase == .takingOver || newMembers.contains(peer)
    }

    mutating func sendMissedNotices(_ effects: inout [Effect]) {
        guard !missed.isEmpty else { return }
        if let nextMissedNotice, now < nextMissedNotice {
            return
        }
        nextMissedNotice = now + configuration.retryAfter
        let all = missed
        missed = SortedMap()
        for (peer, slots) in all {
            var due = SlotSet()
            for slot in slots.slots {
                if mayBeSuccessor(peer, in: slot) {
                    missed.insert(slot, for: peer)
                } else {
                    due.insert(slot)
                }
            }
            if !due.isEmpty {
                send(.missed(due, placement: placement.digest), to: peer, as: .missed(peer, due), &effects)
            }
        }
    }
}
