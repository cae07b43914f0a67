import PeerCacheTestTraits
import PeerCacheTesting
import Testing

@testable import PeerCache
@testable import PeerCacheTestSupport

@Suite(.simulated, .timeLimit(.minutes(1))) struct StrictPeekTests {
    @Test func peekReturnsNilBecauseItAsksNoQuorum() async throws {
        try await withTestCluster(3, configure: { $0.minimumPeers = 2 }) { cluster in
            let caches = cluster.peers.map { $0.cache("grants", key: Int.self, value: String.self, options: .strict) }
            try await cluster.settle()
            try await caches[0].set(1, "granted")
            for cache in caches {
                try await cache.expect(1, "granted")
                #expect(cache.peek(1) == nil)
            }
        }
    }
}
