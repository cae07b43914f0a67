/// Decides what a request may do with this peer's copy of a slot (`protocol.md, "Request handling on the owner"`). It is a snapshot of the
/// slot's state, so the driver creates a new one for each check.
package struct SlotAccess: Sendable {
    package enum Admission: Sendable {
        case admitted
        case refused
        /// This peer is taking over the slot. A read may get its value from the member that ``TakeoverSources/source(of:)`` returns.
        /// If that is not possible, the driver refuses the request and tells the `ReplicaMachine` to fetch this slot next.
        case takingOver
    }

    private let availability: SlotAvailability
    private let holdsLease: Bool

    package init(_ availability: SlotAvailability, holdsLease: Bool) {
        self.availability = availability
        self.holdsLease = holdsLease
    }

    /// Whether this peer owns the slot, has all of the slot's data, and holds the ownership lease.
    package var isServing: Bool { availability == .owner && holdsLease }

    /// Whether this peer has an up-to-date copy of the slot and may answer reads from it. This applies to both owners and replicas.
    /// - Parameter isReplica: Whether the placement makes this peer a replica of the slot. That depends on the cache's `copies`.
    package func isReadable(isReplica: Bool) -> Bool {
        isReplica && (availability == .owner || availability == .replica) && holdsLease
    }

    /// Whether this peer is taking the slot over from a failed owner, with a copy that was in sync until the failure.
    package var isPromotedReplica: Bool { availability == .promotedReplica && holdsLease }

    /// - Parameter isOwner: Whether the placement makes this peer the slot's owner.
    package func admit(isOwner: Bool) -> Admission {
        guard isOwner, holdsLease else { return .refused }
        return isServing ? .admitted : .takingOver
    }

    /// Whether the result of a load may be stored. If the placement changed during the load, another peer may have owned the key for a
    /// while. In that case the result is returned to the waiting readers, but is not stored.
    package func mayFill(loadedUnder placement: UInt64, current: UInt64) -> Bool {
        placement == current && isServing
    }
}
