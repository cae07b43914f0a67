#if !RELEASED
import PeerCache
import PeerCacheCore
import PeerCacheEngine

/// A cache's read counters, which show whether a read was a near-cache hit. `snapshot()` has them too, but is too slow for every read.
struct ReadCounts {
    private let nearHits: UInt64
    private let otherReads: UInt64

    init?(ofCache name: String, on peer: CachePeer) {
        guard let counters = peer.engine.caches[name]?.statistics.counters else { return nil }
        nearHits = counters.value(.nearHits)
        otherReads = counters.value(.ownHits) + counters.value(.peerHits) + counters.misses
    }

    /// If this holds at the end of a read, the near cache has served it, even if other reads ran at the same time.
    func hasOnlyNearHits(since earlier: ReadCounts) -> Bool {
        nearHits > earlier.nearHits && otherReads == earlier.otherReads
    }
}
#endif
