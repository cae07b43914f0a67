/// Decides what a request may do with this peer's copy of a slot (`Protocol.md, "Request handling on the owner"`). The driver creates a new
/// snapshot for each check.
package struct SlotAccess: Sendable {
    package enum Admission: Sendable {
        case admitted
        case refused
        /// The slot is being taken over. A read may get its value from the member that ``ReplicaMachine/takeoverSource(of:)`` returns.
        /// Otherwise the request is refused, and the driver asks the machine to fetch the slot next.
        case takingOver
    }

    private let availability: SlotAvailability
    private let holdsLease: Bool

    package init(_ availability: SlotAvailability, holdsLease: Bool) { (self.availability, self.holdsLease) = (availability, holdsLease) }

    /// Whether this peer owns the slot, has all of it, and holds its lease.
    package var isServing: Bool { availability == .owner && holdsLease }

    /// Whether this peer, as the owner or as a replica, has an up-to-date copy that may answer reads.
    /// - Parameter isReplica: Whether the placement makes this peer a replica of the slot for the key's cache.
    package func isReadable(isReplica: Bool) -> Bool { isReplica && availability != .unavailable && holdsLease }

    /// - Parameter isOwner: Whether the placement makes this peer the slot's owner.
    package func admit(isOwner: Bool) -> Admission { !isOwner || !holdsLease ? .refused : isServing ? .admitted : .takingOver }

    /// Whether the result of a load may be stored. If the placement changed during the load, another peer may have owned the key for a
    /// while. In that case the result is returned to the waiting readers, but is not stored.
    package func mayFill(loadedUnder placement: UInt64, current: UInt64) -> Bool { placement == current && isServing }
}
