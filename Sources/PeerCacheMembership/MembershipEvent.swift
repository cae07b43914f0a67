package import PeerCacheCore

/// A membership change for the application, the placement and the logs. The transport delivers events in order, outside all locks.
package enum MembershipEvent: Hashable, Sendable {
    case joined(MemberRecord)
    /// A dead member refuted its death with a higher incarnation.
    case returned(MemberRecord)
    /// A present member changed its record (weight, metadata, address).
    case updated(MemberRecord)
    /// A member became suspect. It keeps its slots.
    case suspected(PeerID)
    /// A member refuted a suspicion.
    case refuted(PeerID)
    /// A member is shutting down. It has been removed from the placement, but keeps responding while it hands off its data.
    case leaving(PeerID)
    case left(PeerID)
    case dead(PeerID, cause: DeathCause)
    /// The table's digest changed. Emitted at most once per input, so the receiver must limit how often it rebuilds the placement.
    case placementChanged(digest: UInt64)
    /// Other peers cannot reach this peer's advertised address. Emitted at most once per 10 minutes.
    case addressUnreachable(PeerAddress)
    /// Two members respond at one address, because of a proxy or a wrong record. Both remain members. Emitted at most once per 10 minutes.
    case addressConflict(PeerID, PeerID)
    /// This peer may be cut off from the cluster, because over half of the members have become suspect or dead in the last minute.
    case isolated
    /// An address responds but does not belong to this cluster. Emitted at most once per 10 minutes for each address.
    case foreignPeer(PeerAddress, ForeignReason)
    /// The clock of the peer at this address is too far from the local clock. Emitted at most once per 10 minutes for each address.
    case clockSkew(PeerAddress)
    /// A handshake proved that an older process has this peer's ID or origin tag. The caller must generate a new ID, create a new machine
    /// and join again. Emitted at most once per 10 minutes.
    case duplicateIdentity
    /// Gossip says that another process has this peer's ID or origin tag, or that this peer has left. Emitted at most once per 10 minutes.
    case duplicateSuspected
    /// This peer was declared dead and has refuted the report. Other peers owned its slots meanwhile, so its stored entries may be stale.
    case selfRefuted
}
