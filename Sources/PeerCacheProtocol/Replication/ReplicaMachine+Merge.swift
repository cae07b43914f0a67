package import PeerCacheCore

/// Tells the driver which removals another group of peers has not seen (`protocol.md, "Merging groups"`).
extension ReplicaMachine {
    /// Returns the ``TransferPlan/Step/unseenRemovalsSince`` of the slots in the batch that this call returned.
    package func unseenRemovals(of id: CallID) -> [Slot: ClockReading] {
        guard case .pull(_, let request, _) = calls[id] else { return [:] }
        var starts: [Slot: ClockReading] = [:]
        for slot in request.slots where states[slot].call == id {
            starts[slot] = states[slot].plan?.steps.first?.unseenRemovalsSince
        }
        return starts
    }

    private struct CopyPair {
        let own: SlotCopy
        let other: SlotCopy
    }

    /// Returns `nil` unless this peer and the member have both served without the other. Call this before the machine handles the report.
    package func meeting(with peer: PeerID, accordingTo report: SlotReport) -> GroupMeeting? {
        guard unmetMembers.contains(peer), let metAt = joinTimes[peer], metAt > joinedGroupAt else { return nil }
        let contested = copiesWithTwoOwners(accordingTo: report)
        let wasEitherPaused = contested.contains { $0.own.isDormant || $0.other.isDormant }
        guard origin != .zero, !wasEitherPaused else { return nil }

        // This peer may have adopted the other group's origin already, but its copies keep theirs until they are merged.
        let otherOrigin = report.earliestOrigin(otherThan: origin) ?? origin
        let isYounger = otherOrigin < origin || contested.contains { $0.other.origin < $0.own.origin }
        guard isYounger || otherOrigin > origin || haveBothServed(contested, before: metAt) else { return nil }
        return GroupMeeting(
            isYounger: isYounger,
            metAt: metAt,
            joinedAt: joinedGroupAt,
            foundedAt: origin,
            otherWriters: Set(unmetMembers.map(\.originTag))
        )
    }

    private func copiesWithTwoOwners(accordingTo report: SlotReport) -> [CopyPair] {
        Slot.all.compactMap { slot -> CopyPair? in
            guard let other = report[slot], other.isLastOwner, let own = states[slot].copy, own.isLastOwner else { return nil }
            return CopyPair(own: own, other: other)
        }
    }

    /// Tells two sides with the same origin from an owner and its successor, which are both last owners too.
    private func haveBothServed(_ contested: [CopyPair], before metAt: ClockReading) -> Bool {
        guard let servingSince, servingSince < metAt, !contested.isEmpty else { return false }
        // A replaced owner has only its former share of the slots, and only from earlier terms.
        let hasOwnedAllSlots = contested.count == takeover?.owned.count
        return hasOwnedAllSlots || contested.contains { $0.other.term > $0.own.term }
    }

    /// Whether this peer is asking a new member for the report that reveals the clears of that member's group.
    package func awaitsFirstReport(of peer: PeerID) -> Bool {
        leaseStatus != .lapsed && unmetMembers.contains(peer) && takeover?.pending[peer] != nil
    }

    /// The origin of the group that this peer serves in, or `nil` if it is starting or cut off.
    package var servingOrigin: ClockReading? {
        guard leaseStatus != .lapsed, origin != .zero else { return nil }
        return origin
    }
}
