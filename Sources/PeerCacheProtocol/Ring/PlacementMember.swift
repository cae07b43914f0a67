package import PeerCacheCore

/// The properties of a member that are needed to compute a placement.
package struct PlacementMember: Hashable, Sendable {
    package var id: PeerID
    /// The member's relative share of the slots, clamped to 0...1,000. A member with weight zero gets no slots.
    package var weight: Int
    /// The member's failure domain. Members with equal strings share a domain, even if the string is empty.
    package var zone: String
    /// The clock reading at which the member started, or zero if unknown. It is used when clusters merge, and never to assign slots.
    package var started: ClockReading

    package init(id: PeerID, weight: Int = 1, zone: String = "", started: ClockReading = .zero) {
        self.id = id
        self.weight = weight
        self.zone = zone
        self.started = started
    }
}
