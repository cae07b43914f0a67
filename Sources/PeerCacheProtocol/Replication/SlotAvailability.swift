/// What requests may do with this peer's copy of a slot.
package enum SlotAvailability: UInt8, Sendable {
    /// The copy is missing, incomplete or stale, or this peer is still taking the slot over.
    case unavailable = 0
    /// The copy can answer reads while the owner is unresponsive.
    case replica = 1
    /// This peer serves reads and writes.
    case owner = 2
    /// This peer was the first replica of an owner that has failed, and is taking the slot over. The copy is as current as it was before.
    case promotedReplica = 3
}
