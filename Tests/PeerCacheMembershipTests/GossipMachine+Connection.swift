import PeerCacheCore

@testable import PeerCacheMembership

extension GossipMachine {
    /// The connection on which gossip to this peer goes, or nil if none is open.
    func connection(to peer: PeerID) -> ConnectionID? { links[peer].flatMap { preferred($0) } }
}
