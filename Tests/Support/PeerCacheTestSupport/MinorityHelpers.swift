import PeerCacheCore
import PeerCacheTesting

@testable import PeerCache
@testable import PeerCacheEngine

extension TestCluster {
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

/// Waits until a group that was cut off serves all slots by itself.
func waitUntilResumed(_ group: [CachePeer]) async throws {
    try await eventually("the minority has resumed", seconds: 180) {
        group.allSatisfy { peer in
            let replicator = peer.engine.replicator
            guard peer.cluster.routing.placement.members.count == group.count else { return false }
            return replicator.lease.isHeld && replicator.counts.unsettled == 0
        }
    }
}
