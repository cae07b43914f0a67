import PeerCacheEngine
import PeerCacheTestTraits
import Testing

@testable import PeerCache
@testable import PeerCacheTestSupport

/// The last instance has no successor that could send its invalidations to the tier.
@Suite(.simulated, .timeLimit(.minutes(1))) struct TierStopTests {
    private let store = BreakableStore()
    private let source = CountingSource()

    @discardableResult
    private func runInstance(timeout: Duration = .seconds(10), _ body: (Cache<Int, String>) async throws -> Void) async throws -> CachePeer
    {
        let peer = try CachePeer(configuration: testConfiguration { $0.tier = .store(store, timeout: timeout) })
        let rows = peer.cache("rows", key: Int.self, value: String.self, options: .reloadable(ttl: .hours(1))) { source.load($0) }
        try await peer.start()
        try await eventually("the peer is ready") { peer.readiness.isReady }
        try await body(rows)
        await peer.stop()
        return peer
    }

    @Test func lastInstanceWaitsForATierThatIsBrieflyDown() async throws {
        try await runInstance { rows in try await rows.set(1, "old") }
        source[1] = "new"
        try await withThrowingTaskGroup(of: Void.self) { group in
            try await runInstance(timeout: .milliseconds(200)) { rows in
                try await rows.expect(1, "old")
                store.setMode(.hangs)
                await rows.invalidate(1)
                group.addTask {
                    try await ClusterClock.sleep(for: .seconds(3))
                    store.setMode(.works)
                }
            }
            try await group.waitForAll()
        }
        try await runInstance { rows in try await rows.expect(1, "new") }
    }

    @Test(arguments: [false, true]) func tierThatStaysDownDelaysTheStopOnlyForInvalidations(invalidates: Bool) async throws {
        source[1] = "old"
        var stoppedAt = MonotonicTime.distantFuture
        let peer = try await runInstance { rows in
            try await ClusterClock.sleep(for: .seconds(1))
            store.setMode(.fails)
            try await rows.expect(1, "old")
            if invalidates {
                await rows.invalidate(1)
            }
            stoppedAt = ClusterClock.monotonicNow
        }
        let elapsed = (ClusterClock.monotonicNow - stoppedAt).duration
        #expect((elapsed >= peer.configuration.handOverTimeout) == invalidates)
        #expect(peer.undeliveredInvalidationCount == (invalidates ? 1 : 0))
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
