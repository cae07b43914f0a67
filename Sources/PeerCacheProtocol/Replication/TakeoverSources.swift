package import PeerCacheCore

/// The members that can answer reads for the slots that this peer is taking over (`protocol.md, "Takeover"`).
///
/// The driver keeps a copy, so that a read does not have to wait while the ``ReplicaMachine`` applies a placement or a batch.
package struct TakeoverSources: Sendable {
    var unfenced = SortedMap<PeerID, SlotSet>()
    var handedOff = SortedMap<PeerID, SlotSet>()
    var planned = SortedMap<PeerID, SlotSet>()

    package init() {}

    /// Returns the slot's previous owner, if its report has not arrived. It may still serve hits.
    package func unfencedOwner(of slot: Slot) -> PeerID? {
        unfenced.peer(of: slot)
    }

    /// Returns a member whose values are current. If the only remaining step is to copy the slot from one member, that member qualifies,
    /// because no peer accepts writes during a takeover. Before there is a plan, a previous owner that has reported an orderly handoff does.
    package func source(of slot: Slot) -> PeerID? {
        planned.peer(of: slot) ?? handedOff.peer(of: slot)
    }
}

extension ReplicaMachine {
    package var takeoverSources: TakeoverSources {
        var result = TakeoverSources()
        result.planned = plannedSources
        guard let takeover else { return result }
        for (peer, slots) in handoffs.incoming where takeover.pending.contains(peer) {
            result.unfenced[peer] = slots.intersection(takeover.slots)
        }
        for (peer, slots) in takeover.handedOff {
            result.handedOff[peer] = slots.intersection(takeover.slots)
        }
        return result
    }

    /// Replaces a slot's plan. No other code may do that, because ``plannedSources`` must match the plans.
    mutating func setPlan(_ plan: TransferPlan?, of slot: Slot) {
        if let source = states[slot].plan?.steps.first?.source {
            plannedSources.change(source) { $0.remove(slot) }
        }
        states[slot].plan = plan
        guard states[slot].phase == .takingOver, let steps = plan?.steps else { return }
        guard steps.count == 1, case .replace = steps[0].mode, steps[0].unseenRemovalsSince == nil else { return }
        plannedSources.insert(slot, for: steps[0].source)
    }
}
