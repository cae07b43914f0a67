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

    /// Whether a new member has stored this peer's slots without it. Call this before the machine handles the report.
    package func wasSeparate(from peer: PeerID, accordingTo report: SlotReport) -> Bool {
        guard origin != .zero, newMembers.contains(peer) else { return false }
        return report.hasCompleteCopy || report.earliestOrigin(otherThan: origin) != nil
    }

    /// Returns `nil` unless the report proves that the member has served in another group.
    package func meeting(with peer: PeerID, accordingTo report: SlotReport) -> GroupMeeting? {
        guard unmetMembers.contains(peer), let metAt = joinTimes[peer], metAt > joinedGroupAt else { return nil }
        let hasSecondOwner = Slot.all.contains { report[$0]?.isLastOwner == true && states[$0].copy?.isLastOwner == true }
        guard hasSecondOwner || report.earliestOrigin(otherThan: origin) != nil else { return nil }
        return GroupMeeting(
            metAt: metAt,
            joinedAt: joinedGroupAt,
            foundedAt: separation?.formerOrigin ?? origin,
            otherWriters: Set(unmetMembers.map(\.originTag))
        )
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
