package import PeerCacheCore

/// Some removals must be acknowledged by every member. This type decides when such a removal is complete (`protocol.md, "Tags"`).
///
/// A member acknowledges only if it uses the same placement as the caller. Otherwise, some of the member's slots may have moved to a peer
/// that is unknown to the caller. This is a pure state machine.
package struct RemovalRounds: Sendable {
    package enum Step: Sendable {
        case done
        /// The removal has a new stamp. Begin the next round immediately.
        case restamped
        /// Begin the next round after a delay or a placement change.
        case retry
    }

    package private(set) var stamp: Stamp
    private var hasAllClocks: Bool
    /// The digest of the placement to which the acknowledgements apply.
    private var placement: UInt64?
    /// The members that must acknowledge the removal in the current round.
    private var members: [PeerID] = []
    private var acknowledged: Set<PeerID> = []  // Used only for lookups.

    /// - Parameter hasAllClocks: Whether the stamp was created after every member had reported its clock.
    package init(stamp: Stamp, hasAllClocks: Bool) {
        self.stamp = stamp
        self.hasAllClocks = hasAllClocks
    }

    /// Whether a member may acknowledge a removal.
    /// - Parameter requested: The digest of the caller's placement, or zero if any placement is acceptable.
    package static func mayAcknowledge(requested: UInt64, placement: UInt64) -> Bool {
        requested == 0 || requested == placement
    }

    /// Begins a round of requests to the other members. Returns whether the caller must first apply the removal locally.
    package mutating func begin(members: [PeerID], placement digest: UInt64) -> Bool {
        self.members = members
        // Under the same placement, the local removal and the earlier acknowledgements are still valid.
        if placement == digest {
            return false
        }
        placement = digest
        acknowledged = []
        return true
    }

    package func isWaiting(for member: PeerID) -> Bool {
        !acknowledged.contains(member)
    }

    package mutating func acknowledge(by member: PeerID) {
        acknowledged.insert(member)
    }

    /// Ends a round, after every request has been answered or has failed.
    package mutating func end(placement digest: UInt64, makeStamp: () -> Stamp) -> Step {
        guard placement == digest, !members.contains(where: isWaiting) else { return .retry }
        if hasAllClocks {
            return .done
        }
        // A member that did not report its clock may have writes that are newer than the stamp. That member has now acknowledged, which
        // advanced the local clock past those writes. Repeat the removal with a new stamp to cover them.
        stamp = makeStamp()
        hasAllClocks = true
        placement = nil
        return .restamped
    }
}
