import PeerCache
import PeerCacheCore
import PeerCacheTestTraits
import PeerCacheTesting
import PeerCacheTransport
import Testing

/// Tests loads whose result has already expired when it arrives.
@Suite(.simulated, .timeLimit(.minutes(2))) struct SlowLoaderTests {
    @Test(arguments: [10, 270_000], [false, true]) func waitersShareALoadThatIsSlowerThanTheTTL(bytes: Int, callerLoads: Bool) async throws
    {
        let loads = Lock(0)
        let load: @Sendable () async throws -> String? = {
            loads.withLock { $0 += 1 }
            try await ClusterClock.sleep(for: .milliseconds(1_200))
            return String(repeating: "x", count: bytes)
        }
        try await withTestCluster(3) { cluster in
            let caches = cluster.peers.map { peer in
                peer.cache("slow", key: Int.self, value: String.self, options: .reloadable(ttl: .seconds(1))) { _ in try await load() }
            }
            try await cluster.settle()
            try await withThrowingTaskGroup(of: String?.self) { group in
                for cache in caches + caches {
                    group.addTask { try await callerLoads ? cache.getOrLoad(1, load: load) : cache.get(1) }
                }
                for try await value in group {
                    #expect(value?.utf8.count == bytes)
                }
            }
            #expect(loads.withLock { $0 } == 1)
        }
    }
}
