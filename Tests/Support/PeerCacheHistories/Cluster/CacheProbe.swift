import PeerCache
import PeerCacheCore
import PeerCacheEngine
import PeerCacheMembership
import PeerCacheRPC

/// Looks into one peer's caches, so that a ``VersionLedger`` can record who owned a call's keys and where a read was served from.
///
/// The checks need both, because a fault excuses different stale reads on a replica and in a near cache. Looking starts no work.
struct CacheProbe: Sendable {
    /// Returns the cache keys under which one of a workload's keys is stored.
    typealias StoredKeys = @Sendable (_ key: Int) -> [[UInt8]]

    struct ReadCounts {
        var nearHits: UInt64 = 0
        var ownHits: UInt64 = 0
        var otherReads: UInt64 = 0
        var localLoads: UInt64 = 0
        var placement: UInt64 = 0
    }

    private let peer: CachePeer
    private let cacheNames: [String]
    private let storedKeys: StoredKeys?

    /// - Parameter storedKeys: Names keys of the first cache. Pass nil if a call involves more peers than the owners of some keys.
    init(caches cacheNames: [String], on peer: CachePeer, storedKeys: StoredKeys? = nil) {
        self.peer = peer
        self.cacheNames = cacheNames
        self.storedKeys = storedKeys
    }

    init(_ cache: Cache<Int, Int>, on peer: CachePeer) {
        self.init(caches: [cache.name], on: peer) { key in [key.withKeyBytes { Array($0) }] }
    }

    var readCounts: ReadCounts {
        var counts = ReadCounts()
        for cache in cacheNames.compactMap({ peer.engine.caches[$0] }) {
            let counters = cache.statistics.counters
            counts.nearHits += counters.value(.nearHits)
            counts.ownHits += counters.value(.ownHits)
            counts.otherReads += counters.value(.peerHits) + counters.misses
            counts.localLoads += counters.value(.fallbackLoads)
        }
        counts.placement = peer.cluster.routing.digest
        return counts
    }

    /// Returns what has certainly served a read that has just ended, even if other reads ran at the same time.
    func source(ofReadOf keys: [Int], since earlier: ReadCounts) -> Call.Source {
        let counts = readCounts
        guard counts.otherReads == earlier.otherReads else { return .unknown }
        if counts.ownHits == earlier.ownHits {
            return counts.nearHits > earlier.nearHits ? .nearCache : .unknown
        }
        return counts.placement == earlier.placement && ownsNone(of: keys) ? .ownCopy : .unknown
    }

    private func ownsNone(of keys: [Int]) -> Bool {
        guard let storedKeys, let cache = peer.engine.caches[cacheNames[0]]?.descriptor, !cache.isStrict else { return false }
        let routing = peer.cluster.routing
        return !keys.flatMap(storedKeys).contains { routing.isOwned(cache.hash($0)) }
    }

    /// Returns the instances that own the keys in this peer's placement, or nil if that is unknown.
    func owners(of keys: [Int]) -> Set<InstanceNumber>? {
        guard let storedKeys, let cache = peer.engine.caches[cacheNames[0]] else { return nil }
        let routing = peer.cluster.routing
        var owners: Set<InstanceNumber> = []
        for key in keys.flatMap(storedKeys) {
            guard let owner = routing.owner(cache.descriptor.hash(key)), let member = routing.view?.member(owner) else { return nil }
            guard let number = InstanceNumber(member.record.name) else { return nil }
            owners.insert(number)
        }
        return owners
    }

    /// Returns false only if this peer is certainly not retrying an invalidation of the key.
    func mayHaveQueuedRemoval(of key: Int) -> Bool {
        guard let storedKeys, let cache = peer.engine.caches[cacheNames[0]]?.descriptor else { return true }
        let pending = peer.engine.pendingRemovals
        return storedKeys(key).contains { pending.covers(cache.key($0), of: cache) }
    }
}
