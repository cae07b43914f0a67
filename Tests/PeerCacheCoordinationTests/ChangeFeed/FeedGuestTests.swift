import PeerCacheEngine
import PeerCacheTestTraits
import PeerCacheTesting
import ServiceLifecycle
import Testing

@testable import PeerCache
@testable import PeerCacheCoordination
@testable import PeerCacheTestSupport

/// The feed must burden neither the database nor the application's shutdown.
@Suite(.simulated, .timeLimit(.minutes(2))) struct FeedGuestTests {
    enum Query: CaseIterable {
        case fetch
        case acknowledge
    }

    /// A table whose queries pass over a million deleted rows, as they do while `pg_dump` runs.
    private final class BloatedTable: Sendable {
        static let deletedRows: Int64 = 1_000_000
        private static let timePerRow = Duration.nanoseconds(280)

        let ids = Lock<Set<Int64>>([])
        let busyTime = Lock(Duration.zero)

        func fetch(after start: Int64, limit: Int) async throws -> [ChangeFeed.Row] {
            let duration = Self.timePerRow * max(0, Self.deletedRows - start)
            busyTime.withLock { $0 += duration }
            try await ClusterClock.sleep(for: duration)
            let found = ids.withLock { $0 }.filter { $0 > start }.sorted().prefix(limit)
            return found.map { ChangeFeed.Row(id: $0, cache: "products", kind: "key", value: "1") }
        }

        func delete(_ deleted: [Int64]) {
            ids.withLock { $0.subtract(deleted) }
        }

        /// Returns the time until the row is acknowledged.
        func commit(_ id: Int64) async throws -> TimeSpan {
            let start = ClusterClock.monotonicNow
            ids.withLock { _ = $0.insert(id) }
            try await eventually("the row is acknowledged", seconds: 60) { ids.withLock { $0.isEmpty } }
            return ClusterClock.monotonicNow - start
        }
    }

    @Test func deletedRowsAreRarelyScannedButLateCommitsAreFound() async throws {
        let peer = try CachePeer.alone()
        _ = peer.cache("products", key: Int.self, value: String.self, options: .reloadable())
        let table = BloatedTable()
        let feed = peer.changeFeed("db", fetch: table.fetch, acknowledge: table.delete)
        let running = Task { try await feed.run() }
        defer { running.cancel() }
        _ = try await table.commit(BloatedTable.deletedRows)
        try await ClusterClock.sleep(for: .seconds(1))

        table.busyTime.withLock { $0 = .zero }
        try await ClusterClock.sleep(for: .seconds(60))
        #expect(table.busyTime.withLock { $0 } < .seconds(3))
        #expect(feed.status.lag > .seconds(1), "the lag admits that a late commit could be waiting")

        #expect(try await table.commit(BloatedTable.deletedRows + 1) < .milliseconds(400))
        #expect(try await table.commit(BloatedTable.deletedRows - 1_000) < .milliseconds(400))
        #expect(try await table.commit(1) < .seconds(15))
    }

    /// Generated triggers leave wide gaps between the IDs of different transactions.
    @Test func pollsBetweenScansReadRecentRowsWhateverTheirGaps() async throws {
        let gap: Int64 = 1 << 22
        var cursor = FeedCursor(highestID: gap)
        for _ in 0..<2 {
            cursor.endScan(startedAt: ClusterClock.monotonicNow - TimeSpan.seconds(1))
        }
        cursor.advance(past: (2...5_000).map { $0 * gap }, hasReachedEnd: true)
        #expect((3_000 * gap..<3_001 * gap).contains(cursor.start))
    }

    @Test(arguments: Query.allCases) func loneInstanceRecoversFromEveryQueryThatNeverEnds(hung: Query) async throws {
        let peer = try CachePeer.alone { $0.logger = RecordedLog().logger }
        _ = peer.cache("products", key: Int.self, value: String.self, options: .reloadable())
        let table = BloatedTable()
        let shouldHang = Lock(false)
        let hang = Task { try await ClusterClock.sleep(for: .seconds(10_000)) }
        defer { hang.cancel() }
        let run: @Sendable (Query) async throws -> Void = { query in
            guard query == hung, shouldHang.withLock({ exchange(&$0, with: false) }) else { return }
            try await hang.value
        }
        let feed = peer.changeFeed("db") { start, limit in
            try await run(.fetch)
            return try await table.fetch(after: start, limit: limit)
        } acknowledge: { ids in
            try await run(.acknowledge)
            table.delete(ids)
        }
        let running = Task { try await feed.run() }
        defer { running.cancel() }
        for round: Int64 in 1...3 {
            shouldHang.withLock { $0 = true }
            #expect(try await table.commit(BloatedTable.deletedRows + round) > .seconds(5))
        }
        #expect(feed.status.databaseFailures == 3)
    }

    @Test(arguments: Query.allCases) func shutdownAbandonsAQueryThatIgnoresCancellation(hung: Query) async throws {
        let peer = try CachePeer.alone()
        _ = peer.cache("products", key: Int.self, value: String.self, options: .reloadable())
        let hungCount = Lock(0)
        let hang = Task { try await ClusterClock.sleep(for: .seconds(10_000)) }
        defer { hang.cancel() }
        let run: @Sendable (Query) async throws -> Void = { query in
            guard query == hung else { return }
            hungCount.withLock { $0 += 1 }
            try await hang.value
        }
        let feed = peer.changeFeed("db") { _, _ in
            try await run(.fetch)
            return [ChangeFeed.Row(id: 1, cache: "products", kind: "all", value: nil)]
        } acknowledge: { _ in
            try await run(.acknowledge)
        }
        let services = ServiceGroup(services: [feed], logger: RecordedLog().logger)
        async let running: Void = services.run()
        try await ClusterClock.sleep(for: .seconds(9))
        #expect(hungCount.withLock { $0 } == 1)
        try await ClusterClock.sleep(for: .seconds(3600))
        #expect((2...12).contains(hungCount.withLock { $0 }), "queries are retried, but must not pile up")

        let start = ClusterClock.monotonicNow
        await services.triggerGracefulShutdown()
        try await running
        #expect(ClusterClock.monotonicNow - start < .seconds(1))
    }
}
