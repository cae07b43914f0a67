import PeerCacheCore
import PeerCacheTesting
import Testing

@testable import PeerCache
@testable import PeerCacheEngine

extension TestCluster {
    /// The two peers of a cluster. The winner keeps serving if they are split.
    var pairByPrecedence: (winner: CachePeer, loser: CachePeer) {
        let sorted = peers.sorted { $0.cluster.me < $1.cluster.me }
        return (sorted[0], sorted[1])
    }

    /// Silently cuts a group off from the other peers, or reconnects it. This works only in simulated tests.
    func setLinks(of group: [CachePeer], areBlocked: Bool) throws {
        let ids = group.map(\.id)
        for other in peers where !ids.contains(other.id) {
            for peer in group {
                try peer.setLink(to: other, isBlocked: areBlocked)
            }
        }
    }
}

extension CachePeer {
    /// Makes this peer's discovery drop all other peers.
    func restrictDiscovery(to listed: [CachePeer]) throws {
        let addresses = try listed.map { peer in try #require(peer.address.flatMap { PeerAddress($0) }) }
        transport.restrictDiscovery(to: Set(addresses))
    }
}

/// Makes a group that was cut off discover only itself, and waits until it serves all slots.
///
/// The other peers still discover each other, so they keep serving. Tests of merges need that, and a real platform must not do it.
func waitUntilResumed(_ group: [CachePeer]) async throws {
    for peer in group {
        try peer.restrictDiscovery(to: group)
    }
    try await eventually("the minority has resumed", seconds: 180) {
        group.allSatisfy { peer in
            let replicator = peer.engine.replicator
            guard peer.cluster.routing.placement.members.count == group.count else { return false }
            return replicator.lease.isHeld && replicator.counts.unsettled == 0
        }
    }
}
