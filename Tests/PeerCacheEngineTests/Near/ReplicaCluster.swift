import PeerCacheTestTools
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport

/// One cache on several peers, and keys that the first peer owns and the second one stores too.
struct ReplicaCluster: Sendable {
    let peers: [CachePeer]
    let caches: [Cache<Int, String>]
    /// These keys start with the value "old", and no near cache of the replica has them.
    let keys: [Int]
    /// The replica reads this key to keep its permit.
    private let busyKey: Int

    var owner: Cache<Int, String> { caches[0] }
    var replica: Cache<Int, String> { caches[1] }
    var key: Int { keys[0] }
    var remoteReadCount: UInt64 { replica.untyped.statistics.counters.value(.peerHits) }

    init(_ peers: [CachePeer], options: CacheOptions) async throws {
        try await self.init(peers) { $0.cache("rows", key: Int.self, value: String.self, options: options) }
    }

    init(_ peers: [CachePeer], makeCache: (CachePeer) -> Cache<Int, String>) async throws {
        self.peers = peers
        caches = peers.map(makeCache)
        try await eventually("all peers are ready") { peers.allSatisfy(\.readiness.isReady) }

        let routing = peers[0].cluster.routing
        let descriptor = caches[0].untyped.descriptor
        let suitable = (0..<2_000).filter { key in
            let replicas = routing.replicas(descriptor.hash(key.keyBytes), copies: descriptor.copies)
            return replicas.first == routing.me && replicas.contains(peers[1].cluster.me)
        }
        busyKey = suitable[0]
        keys = Array(suitable.dropFirst().prefix(20))
        for key in keys + [busyKey] {
            try await owner.set(key, "old", tags: key == busyKey ? [] : ["tag"])
        }
        try await ClusterClock.sleep(for: .milliseconds(300))
    }

    func ownCopy(of key: Int, on index: Int = 1) -> String? {
        caches[index].replicaCopy(of: key)
    }

    func isStored(_ key: Int, on index: Int) -> Bool {
        let untyped = caches[index].untyped
        return untyped.descriptor.key(key.keyBytes).withView(untyped.entries.storedInfo) != nil
    }

    /// Reads until the replica has a permit, and enough credit for some seconds of renewals.
    func warmUp() async throws {
        try await eventually("the replica has a permit") { ownCopy(of: busyKey) != nil }
        for _ in 0..<10 {
            _ = ownCopy(of: busyKey)
            try await ClusterClock.sleep(for: .milliseconds(50))
        }
        try #require(ownCopy(of: busyKey) != nil)
    }

    /// Holds back all traffic between the owner and the replica, or lets it through again.
    func setLink(isBlocked: Bool) throws {
        try peers[0].setLink(to: peers[1], isBlocked: isBlocked)
    }
}
