package import PeerCache
import PeerCacheCore
import PeerCacheEngine
import PeerCacheMembership
import PeerCacheProtocol
import PeerCacheRPC

/// The peer's state for the simulator. Reading it starts no work, so it is safe outside the peer's process.
extension CachePeer {
    /// Whether this peer owns any slot in its own placement.
    package var ownsSlots: Bool {
        let routing = cluster.routing
        guard routing.myIndex != nil else { return false }
        return Slot.all.contains { routing.placement.owner(of: $0) == routing.me }
    }

    /// Whether this peer owns a key of a registered cache in its own placement.
    package func ownsKey(_ key: [UInt8], in cacheName: String) -> Bool {
        guard let cache = engine.caches[cacheName] else { return false }
        return cluster.routing.owner(cache.descriptor.hash(key)) == cluster.me
    }

    package func hasDeclaredDead(_ other: CachePeer) -> Bool {
        cluster.routing.view?.member(other.cluster.me)?.status == .dead
    }

    package var findsAllMembersHealthy: Bool {
        cluster.routing.reachableMembers.allSatisfy { cluster.health[$0] == .healthy }
    }

    package var hasQueuedRemovals: Bool { !engine.pendingRemovals.isIdle }
}
