import Logging
import PeerCacheCore
import PeerCacheTestTraits
import PeerCacheTesting
import PeerCacheTransport
import ServiceLifecycle
import Testing

@testable import PeerCache
@testable import PeerCacheTestSupport

/// Tests the stream of an `everywhere` value's changes.
@Suite(.simulated, .timeLimit(.minutes(2))) struct EverywhereUpdatesTests {
    private final class Source: Sendable {
        let row = Lock(1)

        func limit(on peer: CachePeer) -> Everywhere<Int> {
            peer.everywhere("limit", initially: 0, refreshEvery: .seconds(600)) { self.row.withLock { $0 } }
        }
    }

    private struct Observer: Service {
        let limit: Everywhere<Int>
        let log: RecordedLog

        func run() async throws {
            for await value in limit.updates {
                log.logger.info("limit \(value)")
            }
        }
    }

    private let source = Source()

    @Test func streamYieldsTheLoadedValueAndEachChangeUntilThePeerStops() async throws {
        try await withTestCluster(2) { cluster in
            let limits = cluster.peers.map(source.limit)
            let updates = limits[1].updates
            let reader = Task { await updates.reduce(into: [Int]()) { $0.append($1) } }
            defer { reader.cancel() }
            for row in [1, 1, 2, 2, 3] {
                source.row.withLock { $0 = row }
                try await limits[0].reload()
                try await ClusterClock.sleep(for: .seconds(1))
            }
            try await cluster.stop(cluster.peers[1])
            #expect(await reader.value == [1, 2, 3])
        }
    }

    @Test func slowReaderSkipsToTheLatestValueAndCancellationEndsTheStream() async throws {
        try await withTestCluster(1) { cluster in
            let limit = source.limit(on: cluster.peers[0])
            var iterator = limit.updates.makeAsyncIterator()
            let first = await iterator.next()
            #expect(first == 1)
            for row in 2...4 {
                source.row.withLock { $0 = row }
                try await limit.reload()
            }
            let latest = await iterator.next()
            #expect(latest == 4)

            let reader = Task { await limit.updates.reduce(0, +) }
            try await ClusterClock.sleep(for: .seconds(1))
            reader.cancel()
            #expect(await reader.value == 4)
        }
    }

    @Test func gracefulShutdownOfTheReadersServiceEndsTheStream() async throws {
        try await withTestCluster(1) { cluster in
            let peer = cluster.peers[0]
            let observer = Observer(limit: source.limit(on: peer), log: RecordedLog())
            let group = ServiceGroup(services: [observer], logger: peer.logger)
            let run = Task { try await group.run() }
            defer { run.cancel() }
            try await eventually("the service has seen the value") { !observer.log.lines.isEmpty }
            await group.triggerGracefulShutdown()
            try await run.value
        }
    }
}
