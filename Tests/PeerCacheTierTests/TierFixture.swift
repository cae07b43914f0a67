import PeerCacheCore
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTier
@testable import PeerCacheTestSupport

/// Helpers for suites whose clusters share one tier store and one data source.
protocol TierFixture {
    var store: BreakableStore { get }
    var source: CountingSource { get }
}

extension TierFixture {
    /// Runs `body` with a new cluster that is connected to the tier.
    /// - Parameter timeout: The tier's timeout. The default is long enough for a busy machine. Pass a shorter timeout if the test needs a
    ///   request to time out.
    func withPeers(
        _ count: Int,
        timeout: Duration = .seconds(5),
        memory: Int = 16,
        options: CacheOptions = .reloadable().with(nearFor: .zero),
        hasLoader: Bool = true,
        isDurable: Bool = false,
        _ body: ([CachePeer], [Cache<Int, String>]) async throws -> Void
    ) async throws {
        let source = source
        let store = store
        var loader: (@Sendable (Int) async throws -> String?)?
        if hasLoader {
            loader = { source.load($0) }
        }
        try await withCluster(of: count) {
            $0.tier = .store(store, timeout: timeout)
            $0.tier?.isDurable = isDurable
            $0.memory = .megabytes(memory)
        } _: { peers in
            let caches = peers.map { $0.cache("c", key: Int.self, value: String.self, options: options, loader: loader) }
            try await eventually("the tier is connected") { peers.allSatisfy { $0.tier?.isUp == true } }
            try await waitUntilFlushed(peers)
            try await body(peers, caches)
        }
    }

    /// Waits until all pending writes, including each cache's watermark, have reached the store.
    func waitUntilFlushed(_ peers: [CachePeer]) async throws {
        try await eventually("all pending writes have reached the tier") {
            peers.allSatisfy { peer in
                guard let tier = peer.tier else { return true }
                let caches = peer.engine.caches.all.filter { $0.owner.backingStore != nil }
                return tier.state.withLock { state in
                    !state.isCreatingWatermarks && !state.isResending && state.outbox.isEmpty
                        && caches.allSatisfy { state.watermarks[$0.index] != nil }
                }
            }
        }
    }
}
