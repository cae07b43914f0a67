import PeerCacheTesting
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
import PeerCacheTestTraits

@testable import PeerCacheTestSupport

/// Tests registering a cache again while it is in use.
@Suite(.simulated, .timeLimit(.minutes(1))) struct ReregisteredCacheTests {
    /// An untyped cache is registered with types while a caller is loading one of its keys. Waiters for that load must still time out.
    @Test func loadStartedBeforeReregistrationTimesOut() async throws {
        try await withTestCluster(1) { cluster in
            let peer = cluster.peers[0]
            var options = CacheOptions.reloadable()
            options.loadTimeout = .milliseconds(300)
            let former = peer.register("c", options: options, types: .untyped, loader: nil)
            let key = former.descriptor.key([1])
            guard case .lease = await former.keyLoader.joinLoad(key, intent: .getOrLoad) else {
                Issue.record("the first caller should get the lease")
                return
            }
            async let other = former.keyLoader.joinLoad(key, intent: .get)
            let typed = peer.cache("c", key: Int.self, value: String.self, options: .reloadable())
            #expect(typed.untyped !== former)
            guard case .failed(let error as EngineError) = await other else {
                Issue.record("the load has ended without an error")
                return
            }
            #expect(error.kind == .loadTimedOut)
        }
    }
}
