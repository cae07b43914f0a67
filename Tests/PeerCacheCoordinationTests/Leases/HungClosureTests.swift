import PeerCacheEngine
import PeerCacheTestTraits
import PeerCacheTesting
import ServiceLifecycle
import Testing

@testable import PeerCache
@testable import PeerCacheCoordination
@testable import PeerCacheTestSupport

/// A singleton's work or a loader that hangs and ignores cancellation must not keep an instance from stopping.
@Suite(.simulated, .timeLimit(.minutes(2))) struct HungClosureTests {
    private static let keys = 0..<100

    private let query = HungQuery()

    private func carts(_ peer: CachePeer) -> Cache<Int, Int> {
        peer.cache("carts", key: Int.self, value: Int.self, options: .reloadable().with(copies: 1, nearFor: .zero))
    }

    /// Starts an instance with the services that `prepare` returns, and shuts it down once the query hangs. Checks that the shutdown ends,
    /// and that the other instance, if there is one, has received the values.
    private func checkShutdown(beside others: [CachePeer], prepare: (CachePeer) -> [any Service]) async throws {
        defer { query.end() }
        let peer = try CachePeer(configuration: testConfiguration(seeds: others.compactMap(\.address)))
        let cache = carts(peer)
        let services = ServiceGroup(services: [peer] + prepare(peer), logger: testConfiguration().logger)
        let hasStopped = Lock(false)
        let running = Task {
            try await services.run()
            hasStopped.withLock { $0 = true }
        }
        defer { running.cancel() }
        try await eventually("the peer has joined") { peer.readiness.isReady && peer.snapshot().memberCount == others.count + 1 }
        for key in Self.keys {
            try await cache.set(key, key)
        }
        try await eventually("the query hangs") { query.callCount > 0 }

        await services.triggerGracefulShutdown()
        try await eventually("the instance has stopped", seconds: 15) { hasStopped.withLock { $0 } }
        for other in others {
            let values = try await carts(other).getMany(Array(Self.keys))
            #expect(values.count == Self.keys.count)
        }
    }

    private func checkShutdown(instanceCount: Int, prepare: (CachePeer) -> [any Service]) async throws {
        if instanceCount == 1 {
            try await checkShutdown(beside: [], prepare: prepare)
            return
        }
        try await withCluster(of: instanceCount - 1) { others in
            _ = others.map(carts)
            try await checkShutdown(beside: others, prepare: prepare)
        }
    }

    @Test(arguments: [1, 2]) func hungSingletonDoesNotPreventTheHandoff(instanceCount: Int) async throws {
        try await checkShutdown(instanceCount: instanceCount) { peer in [peer.singleton("job") { await query.run() }] }
    }

    @Test(arguments: [1, 2], [false, true]) func hungLoaderDoesNotPreventTheHandoff(instanceCount: Int, isBatched: Bool) async throws {
        try await checkShutdown(instanceCount: instanceCount) { peer in
            let rows = isBatched ? hungBatchCache(peer) : hungCache(peer)
            return [Reader(rows: rows)]
        }
    }

    @Test func cancelledSingletonKeepsItsLeaseUntilTheHungWorkEnds() async throws {
        defer { query.end() }
        try await withTestCluster(2) { cluster in
            let hasReturned = Lock(false)
            let hung = cluster.peers[0].singleton("job") { await query.run() }
            let holder = Task {
                try await hung.run()
                hasReturned.withLock { $0 = true }
            }
            try await eventually("the query hangs") { query.callCount == 1 }
            let next = cluster.peers[1].singleton("job") { try await ClusterClock.sleep(for: .hours(1)) }
            let successor = Task { try await next.run() }
            defer { successor.cancel() }

            holder.cancel()
            try await eventually("run() returns", seconds: 5) { hasReturned.withLock { $0 } }
            try await ClusterClock.sleep(for: .seconds(15))
            #expect(cluster.peers[1].metric("singleton_starts_total", "job") == 0)

            query.end()
            try await eventually("the successor starts", seconds: 2) { cluster.peers[1].metric("singleton_starts_total", "job") == 1 }
            successor.cancel()
            try await successor.value
        }
    }

    @Test func successorStartsAfterAnInstanceWithHungWorkHasStopped() async throws {
        try await withCluster(of: 1) { others in
            _ = carts(others[0])
            try await checkShutdown(beside: others) { peer in [peer.singleton("job") { await query.run() }] }
            let next = others[0].singleton("job") { try await ClusterClock.sleep(for: .hours(1)) }
            let successor = Task { try await next.run() }
            defer { successor.cancel() }
            try await eventually("the successor starts", seconds: 15) { others[0].metric("singleton_starts_total", "job") == 1 }
            successor.cancel()
            try await successor.value
        }
    }

    private func hungCache(_ peer: CachePeer) -> Cache<Int, Int> {
        peer.cache("rows", key: Int.self, value: Int.self) { key in
            await query.run()
            return key
        }
    }

    private func hungBatchCache(_ peer: CachePeer) -> Cache<Int, Int> {
        peer.cache("rows", key: Int.self, value: Int.self, codec: .json, batch: 10) { _ in
            await query.run()
            return [:]
        }
    }

    /// Like a web server, this finishes its request at a graceful shutdown.
    private struct Reader: Service {
        let rows: Cache<Int, Int>

        func run() async throws {
            _ = try? await rows.getMany(Array(0..<20))
            try await gracefulShutdown()
        }
    }
}
