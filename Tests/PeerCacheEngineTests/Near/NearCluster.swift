import PeerCacheTestTools
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport

/// One cache on four peers, and keys that the ``reader`` has in its near cache but does not store.
struct NearCluster: Sendable {
    let peers: [CachePeer]
    let caches: [Cache<Int, String>]
    let keys: [Int]

    var owner: Cache<Int, String> { caches[0] }
    var writer: Cache<Int, String> { caches[1] }
    var reader: Cache<Int, String> { caches[2] }
    var key: Int { keys[0] }

    /// Stores "old" under the keys, and makes the reader's near cache serve them.
    init(_ peers: [CachePeer], options: CacheOptions) async throws {
        self.peers = peers
        caches = peers.map { $0.cache("near", key: Int.self, value: String.self, options: options) }
        try await eventually("all peers are ready") { peers.allSatisfy(\.readiness.isReady) }

        let routing = peers[0].cluster.routing
        let descriptor = caches[0].untyped.descriptor
        let suitable = (0..<1_000).lazy.filter { key in
            let replicas = routing.replicas(descriptor.hash(key.keyBytes), copies: options.copies)
            return replicas.first == routing.me && !replicas.contains(peers[2].cluster.me)
        }
        keys = Array(suitable.prefix(3))
        for key in keys {
            try await owner.set(key, "old", tags: ["tag"])
        }
        try await warmUp()
    }

    /// Reads the keys for a while, so that the reader's renewals are running.
    func warmUp() async throws {
        for _ in 0..<30 {
            for key in keys {
                _ = try await reader.get(key)
            }
            try await ClusterClock.sleep(for: .milliseconds(50))
        }
        try #require(keys.allSatisfy { reader.nearValue($0) != nil })
    }

    /// Holds back all traffic between the owner and the reader, or lets it through again.
    func setLink(isBlocked: Bool) throws {
        try peers[0].setLink(to: peers[2], isBlocked: isBlocked)
    }

    /// Returns the virtual time that `body` takes.
    static func duration(of body: () async throws -> Void) async rethrows -> TimeSpan {
        let start = ClusterClock.monotonicNow
        try await body()
        return ClusterClock.monotonicNow - start
    }
}
