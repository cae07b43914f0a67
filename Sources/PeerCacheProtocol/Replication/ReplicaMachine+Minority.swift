internal import PeerCacheCore

/// Keeps a minority from serving values that the majority may have changed (`membership.md, "Joining"`).
///
/// A member reports no origin while it has no lease, or is still dropping such values. No takeover may use that member's data for a
/// new group, whether the new owner has just joined or has resumed a little earlier.
extension ReplicaMachine {
    /// Whether this peer's first takeover is still in progress.
    package var isAwaitingOrigin: Bool { origin == .zero && takeover != nil }

    /// Whether this peer has resumed without a majority, and has not merged with that majority since.
    package var isSeparated: Bool { separation != nil }

    /// Like ``isSeparated``, but `false` once new members have replaced enough of the missing ones.
    package var isResumedMinority: Bool { separation?.hasRecovered == false }

    private var groupSize: Int { present.count + 1 }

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

    /// Call this before the origin changes. The lease lapses before the missing members are declared dead.
    mutating func recordSeparation(for status: OwnershipLease.Status) {
        switch status {
        case .held:
            break
        case .lapsed:
            sizeAtLapse = groupSize
        case .heldInIsolation:
            let recoveredSize = max(sizeAtLapse / 2, groupSize) + 1
            if let earlier = separation, !earlier.hasRecovered {
                separation = Separation(formerOrigin: earlier.formerOrigin, recoveredSize: max(earlier.recoveredSize, recoveredSize))
            } else {
                separation = Separation(formerOrigin: origin, recoveredSize: recoveredSize)
            }
        }
    }

    mutating func advanceSeparation() {
        guard let current = separation else { return }
        if origin <= current.formerOrigin {
            separation = nil
        } else if groupSize >= current.recoveredSize {
            separation?.hasRecovered = true
        }
    }
}
