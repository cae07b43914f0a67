import PeerCacheCore
import PeerCacheTestTraits
import PeerCacheTesting
import PeerCacheTransport
import Testing

@testable import PeerCache
@testable import PeerCacheTestSupport

/// Tests derived values with a `softTimeout` while the loader of an input fails, so that the input is served expired.
@Suite(.simulated, .timeLimit(.minutes(3))) struct ExpiredInputTests {
    private typealias Strings = Cache<Int, String>
    private struct Outage: Error {}

    enum InputRead: CaseIterable {
        case get
        case getMany
        case getOrLoad
        case strict
        case indirect
    }

    private static let keys = 0..<6
    private static let buildTime = Duration.milliseconds(150)
    private static let softTimeout = Duration.milliseconds(30)
    private static let staleFor = Duration.seconds(600)
    private static let options = CacheOptions.reloadable(ttl: .seconds(60)).with(staleFor: staleFor, softTimeout: softTimeout)

    /// The row with the price of every product. The content "fails" simulates an outage.
    private static let priceRow = 0
    /// The row with the part of every page that comes from no cache.
    private static let headingRow = 1

    private let rows = Rows()

    init() {
        rows.set(Self.priceRow, "10")
        rows.set(Self.headingRow, "old")
    }

    private func loadPrice() throws -> String? {
        let row = rows[Self.priceRow]
        guard row != "fails" else { throw Outage() }
        return row
    }

    private func makePrices(_ peer: CachePeer, _ read: InputRead) -> Strings {
        let options = read == .strict ? Self.options.applied(to: .strict) : Self.options
        return peer.cache("prices", key: Int.self, value: String.self, options: options) { _ in try loadPrice() }
    }

    private func makePages(_ peer: CachePeer, _ read: InputRead, options: CacheOptions = options) -> Strings {
        let prices = makePrices(peer, read)
        var options = options
        options.dependsOn = [prices]
        var input = prices
        if read == .indirect {
            input = peer.cache("fragments", key: Int.self, value: String.self, options: options) { try await prices.get($0) }
            options.dependsOn = [input]
        }
        return peer.cache("pages", key: Int.self, value: String.self, options: options) { [input] key in
            let part: String?
            switch read {
            case .get, .strict, .indirect:
                part = try await input.get(key)
            case .getMany:
                part = try await input.getMany([key])[key]
            case .getOrLoad:
                part = try await input.getOrLoad(key) { try loadPrice() }
            }
            try await ClusterClock.sleep(for: Self.buildTime)
            let heading = rows[Self.headingRow] ?? "-"
            return "\(heading) \(part ?? "-")"
        }
    }

    /// Caches the pages, starts the outage, and lets all values expire.
    private func withOutage(
        _ read: InputRead,
        options: CacheOptions = options,
        _ body: (TestCluster, Strings) async throws -> Void
    ) async throws {
        let prepare = { @Sendable (peer: CachePeer) in _ = makePages(peer, read, options: options) }
        try await withTestCluster(3, configure: { $0.minimumPeers = 2 }, prepare: prepare) { cluster in
            let pages = makePages(cluster.peers[0], read, options: options)
            for key in Self.keys {
                try await pages.expect(key, "old 10")
            }
            rows.set(Self.priceRow, "fails")
            rows.set(Self.headingRow, "new")
            cluster.clock.advance(by: .seconds(61))
            try await body(cluster, pages)
        }
    }

    /// Reads every page, and waits for the builds that this starts.
    private func rebuild(_ pages: Strings) async throws {
        for key in Self.keys {
            _ = try await pages.get(key)
        }
        try await ClusterClock.sleep(for: .seconds(1))
    }

    @Test(arguments: InputRead.allCases) func readersReceiveTheLatestBuildWithinTheSoftTimeout(read: InputRead) async throws {
        try await withOutage(read) { _, pages in
            for expected in ["new", "newer"] {
                rows.set(Self.headingRow, expected)
                try await rebuild(pages)
                for key in Self.keys {
                    let start = ClusterClock.monotonicNow
                    try await pages.expect(key, "\(expected) 10")
                    let wait = (ClusterClock.monotonicNow - start).duration
                    #expect(wait < Self.softTimeout * 2)
                }
                try await ClusterClock.sleep(for: .seconds(1))
            }
        }
    }

    @Test func valueIsFreshOnlyAfterItsInputHasRecovered() async throws {
        try await withOutage(.get) { _, pages in
            try await rebuild(pages)
            #expect(try await pages.getIfPresent(0) == nil)
            rows.set(Self.priceRow, "20")
            try await ClusterClock.sleep(for: .seconds(5))
            try await rebuild(pages)
            #expect(try await pages.getIfPresent(0) == "new 20")
        }
    }

    @Test func invalidatingTheInputRemovesTheValue() async throws {
        try await withOutage(.get) { cluster, pages in
            try await rebuild(pages)
            await makePrices(cluster.peers[1], .get).invalidate(0)
            await #expect(throws: (any Error).self) { try await pages.get(0) }
            try await pages.expect(1, "new 10")
        }
    }

    @Test func valueEndsWithItsStaleWindow() async throws {
        try await withOutage(.get) { cluster, pages in
            try await rebuild(pages)
            cluster.clock.advance(by: Self.staleFor)
            await #expect(throws: (any Error).self) { try await pages.get(0) }
        }
    }

    @Test func valueSurvivesAHandoff() async throws {
        try await withOutage(.get) { cluster, pages in
            try await rebuild(pages)
            try await cluster.stop(cluster.peers[2])
            rows.set(Self.headingRow, "newer")
            for key in Self.keys {
                try await pages.expect(key, "new 10")
            }
        }
    }

    /// A first build renews no inputs, so it reads the fragments from a batch response.
    @Test func firstBuildFromABatchOfExpiredFragmentsIsStored() async throws {
        try await withOutage(.indirect) { cluster, _ in
            let lists = cluster.peers.map { peer -> Strings in
                let fragments = peer.cache("fragments", key: Int.self, value: String.self)
                var options = Self.options
                options.dependsOn = [fragments]
                return peer.cache("lists", key: Int.self, value: String.self, options: options) { _ in
                    try await fragments.getMany(Self.keys).values.joined()
                }
            }
            // The prices are no longer waited for after their loads have failed once.
            _ = try await makePrices(cluster.peers[0], .indirect).getMany(Self.keys)
            _ = try await lists[0].get(0)
            #expect(try await lists[0].explain(0).ttlLeftMilliseconds == 0)
        }
    }

    @Test func largeValueReachesOtherPeersWithOneBuild() async throws {
        try await withOutage(.get) { cluster, _ in
            let large = String(repeating: "x", count: 300 << 10)
            let builds = Lock(0)
            let reports = cluster.peers.map { peer -> Strings in
                let prices = makePrices(peer, .get)
                var options = Self.options
                options.dependsOn = [prices]
                return peer.cache("reports", key: Int.self, value: String.self, codec: .utf8, options: options) { key in
                    builds.withLock { $0 += 1 }
                    _ = try await prices.get(key)
                    return large
                }
            }
            for key in Self.keys {
                let report = try await reports[0].get(key)
                #expect(report?.utf8.count == large.utf8.count)
            }
            #expect(builds.withLock { $0 } == Self.keys.count)
        }
    }

    @Test func valueIsNotStoredWithoutASoftTimeout() async throws {
        let options = CacheOptions.reloadable(ttl: .seconds(60)).with(staleFor: Self.staleFor)
        try await withOutage(.get, options: options) { _, pages in
            let stamp = try await pages.explain(0).stamp
            try await pages.expect(0, "new 10")
            #expect(try await pages.explain(0).stamp == stamp)
        }
    }
}
