package import PeerCacheCore

/// The reason why a peer that knows no other members should not yet assume that it is alone.
package enum BootstrapStatus: Hashable, Sendable {
    /// Discovery has not responded yet, some of the discovered addresses have not been tried, or a predecessor may be about to dial.
    case searching
    /// Discovery does not list this peer yet, so other newly started peers may be missing too.
    case unlisted
    /// Discovery has failed for longer than the search timeout, so other peers may exist.
    case undiscovered
    /// The handshake with one of the discovered addresses was rejected, either by this peer or by the remote side.
    case foreign(PeerAddress, ForeignReason)

    /// Whether the search goes on, so that this peer must not serve any slot.
    package var isSearching: Bool {
        switch self {
        case .searching, .unlisted, .undiscovered:
            true
        case .foreign:
            false
        }
    }
}
