import PeerCacheCore

@testable import PeerCacheMembership

extension GossipMachine {
    /// Returns the connection used for gossip to this peer, or `nil` if none is open.
    func connection(to peer: PeerID) -> ConnectionID? {
        links[peer].flatMap { preferredConnection($0) }
    }
}
