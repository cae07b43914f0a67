import PeerCacheCore
import PeerCacheTestTraits
import PeerCacheTesting
import PeerCacheTransport
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport

/// Tests which inputs a build may reload before they expire, and what happens if such a reload is interrupted.
@Suite(.simulated, .timeLimit(.minutes(3))) struct EarlyReloadTests {
    /// How a page reads its prices.
    enum Read: CaseIterable, Sendable {
        case loader
        case closure
    }

    private struct Outage: Error {}

    private struct Shop: Sendable {
        let prices: Cache<Int, String>
        let pages: Cache<Int, String>
    }

    private static let keys = 0..<9

    private let rows = Rows()

    init() {
        rows.set(0, "old")
    }

    /// Every price is the content of one row. The contents "fails" and "slow" simulate problems of the database.
    private func loadPrice() async throws -> String? {
        let row = rows.query(0)
        guard row != "fails" else { throw Outage() }
        try await ClusterClock.sleep(for: row == "slow" ? .milliseconds(300) : .milliseconds(1))
        return row
    }

    /// Each page lists the distinct prices.
    private func makeShop(_ peer: CachePeer, _ read: Read) -> Shop {
        var loader: (@Sendable (Int) async throws -> String?)?
        if read == .loader {
            loader = { _ in try await loadPrice() }
        }
        let priceOptions = CacheOptions.reloadable(ttl: .seconds(600)).with(memoryMax: .megabytes(2))
        let prices = peer.cache("prices", key: Int.self, value: String.self, options: priceOptions, loader: loader)
        let options = CacheOptions.reloadable(ttl: .seconds(600)).with(nearFor: .zero, refreshAt: 0.5, dependsOn: [prices])
        let pages = peer.cache("pages", key: Int.self, value: String.self, options: options) { _ in
            var distinct: Set<String> = []
            for key in Self.keys {
                let price: String?
                switch read {
                case .loader:
                    price = try await prices.get(key)
                case .closure:
                    price = try await prices.getOrLoad(key) { try await loadPrice() }
                }
                distinct.insert(price ?? "-")
            }
            return distinct.sorted().joined(separator: " ")
        }
        return Shop(prices: prices, pages: pages)
    }

    /// Runs `body` after page 0 has been built.
    private func withShop(_ read: Read, peers: Int = 3, _ body: (TestCluster, Shop) async throws -> Void) async throws {
        try await withTestCluster(peers, prepare: { _ = makeShop($0, read) }) { cluster in
            let shop = makeShop(cluster.peers[0], read)
            try await shop.pages.expect(0, "old")
            try await body(cluster, shop)
        }
    }

    /// Changes the row, and reads page 0 when it is due for a refresh.
    private func startRefresh(_ shop: Shop, in cluster: TestCluster, row: String) async throws {
        rows.set(0, row)
        cluster.clock.advance(by: .seconds(480))
        _ = try await shop.pages.get(0)
    }

    private func waitForReloadToStart() async throws {
        try await eventually("a price is being reloaded") { rows.queries > Self.keys.count }
    }

    private func waitForLoads(in cluster: TestCluster, _ read: Read) async throws {
        let shops = cluster.peers.map { makeShop($0, read) }
        try await ClusterClock.sleep(for: .milliseconds(10))
        try await eventually("no load is running") {
            shops.allSatisfy { $0.pages.untyped.loadsRunning + $0.prices.untyped.loadsRunning == 0 }
        }
    }

    @Test(arguments: Read.allCases) func refreshedPageOutlastsItsOldInputs(read: Read) async throws {
        try await withShop(read) { cluster, shop in
            try await startRefresh(shop, in: cluster, row: "new")
            try await waitForLoads(in: cluster, read)
            cluster.clock.advance(by: .seconds(200))
            #expect(try await shop.pages.getIfPresent(0) == "new")
            #expect(rows.queries == 2 * Self.keys.count)
        }
    }

    @Test(arguments: Read.allCases) func failedReloadKeepsTheInputs(read: Read) async throws {
        try await withShop(read) { cluster, shop in
            try await startRefresh(shop, in: cluster, row: "fails")
            try await waitForLoads(in: cluster, read)
            #expect(rows.queries == 2 * Self.keys.count)
            try await shop.pages.expect(1, "old")
        }
    }

    @Test(arguments: Read.allCases) func writtenValueLastsUntilItExpires(read: Read) async throws {
        try await withShop(read) { cluster, shop in
            try await shop.prices.set(0, "written")
            try await shop.pages.expect(0, "old written")
            try await startRefresh(shop, in: cluster, row: "new")
            try await waitForLoads(in: cluster, read)
            #expect(try await shop.pages.getIfPresent(0) == "new written")
            cluster.clock.advance(by: .seconds(200))
            try await shop.pages.expect(0, "new")
        }
    }

    @Test(arguments: Read.allCases) func writeDuringAReloadWins(read: Read) async throws {
        try await withShop(read) { cluster, shop in
            try await startRefresh(shop, in: cluster, row: "slow")
            try await waitForReloadToStart()
            rows.set(0, "new")
            try await shop.prices.set(0, "written")
            try await waitForLoads(in: cluster, read)
            #expect(try await shop.prices.getIfPresent(0) == "written")
            // The write has removed the page, so its refresh runs no further closures. The other prices are still fresh.
            try await shop.pages.expect(0, read == .loader ? "new written" : "old written")
        }
    }

    @Test func writtenValuesAreNotReloadedAfterADeploy() async throws {
        try await withShop(.loader, peers: 2) { cluster, shop in
            for key in Self.keys {
                try await shop.prices.set(key, "written")
            }
            for old in cluster.peers {
                _ = try await cluster.join()
                try await cluster.stop(old)
            }
            let deployed = makeShop(cluster.peers[0], .loader)
            try await deployed.pages.expect(0, "written")
            try await startRefresh(deployed, in: cluster, row: "new")
            try await waitForLoads(in: cluster, .loader)
            try await deployed.pages.expect(0, "written")
            #expect(rows.queries == Self.keys.count)
        }
    }

    @Test func reloadIntoAFullCacheLeavesNoStalePage() async throws {
        try await withShop(.loader, peers: 1) { cluster, shop in
            try await startRefresh(shop, in: cluster, row: "slow")
            try await waitForReloadToStart()
            let filler = String(repeating: "x", count: 30_000)
            for key in 100..<200 {
                try await shop.prices.set(key, filler)
            }
            try await waitForLoads(in: cluster, .loader)
            cluster.clock.advance(by: .seconds(200))
            try await shop.pages.expect(0, "slow")
        }
    }

    @Test func reloadFinishesAfterItsReaderIsCancelled() async throws {
        try await withShop(.loader) { cluster, shop in
            rows.set(0, "slow")
            cluster.clock.advance(by: .seconds(480))
            let reader = Task { try await shop.pages.get(1) }
            try await waitForReloadToStart()
            reader.cancel()
            _ = await reader.result
            try await waitForLoads(in: cluster, .loader)
            #expect(try await shop.prices.getIfPresent(0) == "slow")
        }
    }

    @Test(arguments: Read.allCases, [0, 1]) func shutdownDuringAReloadLosesNoInput(read: Read, stopped: Int) async throws {
        try await withShop(read, peers: 2) { cluster, shop in
            try await startRefresh(shop, in: cluster, row: "slow")
            try await waitForReloadToStart()
            try await cluster.stop(cluster.peers[stopped])
            try await waitForLoads(in: cluster, read)
            let survivor = makeShop(cluster.peers[0], read)
            for key in Self.keys {
                #expect(try await survivor.prices.getIfPresent(key) != nil)
            }
            cluster.clock.advance(by: .seconds(200))
            try await survivor.pages.expect(0, "slow")
        }
    }
}
