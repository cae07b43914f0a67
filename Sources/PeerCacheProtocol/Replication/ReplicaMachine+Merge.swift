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
        origin != .zero && newMembers.contains(peer) && report.hasCompleteCopy
    }

    /// The origin of the group that this peer serves in, or `nil` if it is starting or cut off.
    package var servingOrigin: ClockReading? {
        guard leaseStatus != .lapsed, origin != .zero else { return nil }
        return origin
    }
}
