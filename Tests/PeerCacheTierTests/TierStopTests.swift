import PeerCacheEngine
import PeerCacheTestTraits
import Testing

@testable import PeerCache
@testable import PeerCacheTestSupport

/// The last instance has no successor that could send its invalidations to the tier.
@Suite(.simulated, .timeLimit(.minutes(1))) struct TierStopTests {
    private let store = BreakableStore()
    private let source = CountingSource()

    private func runInstance(_ body: (Cache<Int, String>) async throws -> Void) async throws {
        let peer = try CachePeer(configuration: testConfiguration { $0.tier = .store(store, timeout: .seconds(10)) })
        let rows = peer.cache("rows", key: Int.self, value: String.self, options: .reloadable(ttl: .hours(1))) { source.load($0) }
        try await peer.start()
        try await eventually("the peer is ready") { peer.readiness.isReady }
        try await body(rows)
        await peer.stop()
    }

    @Test(arguments: [Duration.zero, .seconds(6)]) func lastInstanceDeliversItsInvalidationsToTheTier(latency: Duration) async throws {
        source[1] = "old"
        try await runInstance { rows in try await rows.set(1, "old") }
        source[1] = "new"
        try await runInstance { rows in
            try await rows.expect(1, "old")
            store.setLatency(latency)
            // A deadline that has passed leaves the invalidation to the retries.
            await rows.untyped.invalidator.invalidate(1.keyBytes, until: .distantPast)
        }
        store.setLatency(.zero)
        try await runInstance { rows in try await rows.expect(1, "new") }
    }
}
