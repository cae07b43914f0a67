package import PeerCacheCore

/// The reason why a peer that knows no other members should not yet assume that it is alone.
package enum BootstrapStatus: Hashable, Sendable {
    /// Discovery has not responded yet, or some of the discovered addresses have not been tried.
    case searching
    /// Discovery does not list this peer yet, so other newly started peers may be missing too.
    case unlisted
    /// The search ended without any response from discovery, so other peers may exist.
    case undiscovered
    /// The handshake with one of the discovered addresses was rejected, either by this peer or by the remote side.
    case foreign(PeerAddress, ForeignReason)

    /// Whether other peers are likely to be found within seconds.
    package var isSearching: Bool { self == .searching || self == .unlisted }
}
