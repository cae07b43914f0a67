package import PeerCacheCore

/// Decides when a removal that every member must acknowledge is complete (`Protocol.md, "Tags"`).
///
/// A member acknowledges only if it and the caller use the same placement. If the placements differ, a peer that the caller does not know
/// may have taken over some of the member's slots. The library and the simulator both drive this pure state machine.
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
    /// The placement under which the acknowledgements were given.
    private var placement: UInt64?
    private var members: [PeerID] = []
    private var acknowledged: Set<PeerID> = []  // Used only for lookups.

    /// - Parameter hasAllClocks: Whether the stamp was created after every member had reported its clock.
    package init(stamp: Stamp, hasAllClocks: Bool) { (self.stamp, self.hasAllClocks) = (stamp, hasAllClocks) }

    /// Whether a member may acknowledge a removal.
    /// - Parameter requested: The digest of the caller's placement, or zero if the removal does not depend on one.
    package static func mayAcknowledge(requested: UInt64, placement: UInt64) -> Bool { requested == 0 || requested == placement }

    /// Begins a round with the other members. Returns whether the caller has to apply the removal to itself first.
    package mutating func begin(members: [PeerID], placement digest: UInt64) -> Bool {
        self.members = members
        if placement == digest { return false }
        (placement, acknowledged) = (digest, [])
        return true
    }

    package func isWaiting(for member: PeerID) -> Bool { !acknowledged.contains(member) }

    package mutating func acknowledge(by member: PeerID) { acknowledged.insert(member) }

    /// Ends a round, after every request has been answered or has failed.
    package mutating func end(placement digest: UInt64, makeStamp: () -> Stamp) -> Step {
        guard placement == digest, !members.contains(where: isWaiting) else { return .retry }
        if hasAllClocks { return .done }
        // A member that did not report its clock may have writes newer than the stamp. Its acknowledgement has since advanced our clock, so
        // repeat the removal with a new stamp, which covers those writes.
        (stamp, hasAllClocks, placement) = (makeStamp(), true, nil)
        return .restamped
    }
}
