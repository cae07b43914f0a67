#if !RELEASED
import PeerCache
import PeerCacheCore
import PeerCacheEngine
import PeerCacheRPC

/// A cache's read counters, which show what has served a read. `snapshot()` has them too, but is too slow for every read.
struct ReadCounts {
    enum Source: String {
        case near
        /// The store of a replica that does not own the key, or its near cache.
        case replica
    }

    private let nearHits: UInt64
    private let ownHits: UInt64
    private let otherReads: UInt64
    private let placement: UInt64
    private let mayOwnKey: Bool

    /// - Parameter key: The key of the read, or nil if it is unknown.
    init?(ofCache name: String, key: String?, on peer: CachePeer) {
        guard let cache = peer.engine.caches[name] else { return nil }
        let counters = cache.statistics.counters
        nearHits = counters.value(.nearHits)
        ownHits = counters.value(.ownHits)
        otherReads = counters.value(.peerHits) + counters.misses

        let routing = peer.cluster.routing
        placement = routing.digest
        mayOwnKey = key.map { routing.isOwned(cache.descriptor.hash(Array($0.utf8))) } ?? true
    }

    /// Returns what has certainly served a read that has just ended, even if other reads ran at the same time.
    func source(since earlier: ReadCounts) -> Source? {
        guard otherReads == earlier.otherReads else { return nil }
        if ownHits == earlier.ownHits {
            return nearHits > earlier.nearHits ? .near : nil
        }
        return placement == earlier.placement && !mayOwnKey ? .replica : nil
    }
}
#endif
