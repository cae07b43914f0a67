internal import PeerCacheCore

/// Keeps a minority from serving values that the majority may have changed (`membership.md, "Joining"`).
///
/// A member reports no origin while it has no lease, or is still dropping such values. No takeover may use that member's data for a
/// new group, whether the new owner has just joined or has resumed a little earlier.
extension ReplicaMachine {
    /// Whether this peer's first takeover is still in progress.
    package var isAwaitingOrigin: Bool { origin == .zero && takeover != nil }

    /// Whether a finished round must be repeated, because this peer or a member that has data is not ready to resume. A leaving owner
    /// does not count, because its data would be lost. It drops its old values when they are requested.
    func mustWaitForMinority(_ round: Takeover) -> Bool {
        if isDroppingOldValues {
            return true
        }
        return round.reports.contains { peer, report in
            guard report.origin == .zero, placement.index(of: peer) != nil else { return false }
            // A member that had stepped back has no old copies, but its new ones carry its origin too.
            return round.slots.slots.contains { isFromEarlierGroup(report[$0]) }
        }
    }

    private func isFromEarlierGroup(_ copy: SlotCopy?) -> Bool {
        guard let copy, copy.origin != .zero else { return false }
        return origin == .zero || copy.origin < origin
    }
}
