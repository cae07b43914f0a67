/// The status of a member in the table.
package enum MemberStatus: UInt8, Sendable, Hashable {
    case alive
    case suspect
    case leaving
    case left
    case dead

    /// Whether the member is part of the placement, and so can hold slots.
    package var isPlaced: Bool { self == .alive || self == .suspect }

    /// Whether the member's process is believed to be running, so that peers keep connections to it.
    package var isPresent: Bool { self != .left && self != .dead }

    /// The status as digests and full syncs see it: 0 if placed, 1 if leaving, and 2 if departed. `suspect` counts as `alive`, because
    /// gossip already spreads suspicions, and comparing them would make tables differ constantly. The values are part of the digest.
    var syncRank: UInt64 {
        switch self {
        case .alive, .suspect:
            0
        case .leaving:
            1
        case .left, .dead:
            2
        }
    }
}

/// Why a member was declared dead.
package enum DeathCause: UInt8, Sendable, Hashable {
    /// The member did not respond to direct or indirect probes, new connections or challenges.
    case silent
    /// A majority of the member's watchers saw its connections close and new ones being refused.
    case crashed
    /// Another peer of this cluster responded at the member's address, and the member did not respond to challenges.
    case replaced
}
