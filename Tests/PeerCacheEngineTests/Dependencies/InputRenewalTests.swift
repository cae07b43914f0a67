import PeerCacheCore
import PeerCacheTestTraits
import PeerCacheTesting
import PeerCacheTransport
import Testing

@testable import PeerCache
@testable import PeerCacheTestSupport

/// Tests derived values that are rebuilt in the background, because of `refreshAt` or `softTimeout`.
@Suite(.simulated, .timeLimit(.minutes(3))) struct InputRenewalTests {
    private typealias Strings = Cache<Int, String>
    private struct Outage: Error {}

    private static let keys = 0..<9
    private static let servingStale = CacheOptions.reloadable(ttl: .seconds(60)).with(staleFor: .seconds(3_600), softTimeout: .zero)
    private static let refreshing = CacheOptions.reloadable(ttl: .seconds(60)).with(nearFor: .zero, refreshAt: 0.8)

    private let rows = Rows()

    init() {
        rows.set(0, "old")
    }

    /// Every price is the content of one row. The contents "fails" and "hangs" simulate an outage.
    private func makePrices(_ peer: CachePeer, _ options: CacheOptions) -> Strings {
        peer.cache("prices", key: Int.self, value: String.self, options: options) { [rows] _ in
            let row = rows.query(0)
            guard row != "fails" else { throw Outage() }
            try await ClusterClock.sleep(for: row == "hangs" ? .seconds(600) : .milliseconds(20))
            return row
        }
    }

    /// Each value lists the distinct values of the input.
    private func makeDerived(_ name: String, _ peer: CachePeer, from input: Strings, _ options: CacheOptions) -> Strings {
        var options = options
        options.dependsOn = [input]
        return peer.cache(name, key: Int.self, value: String.self, options: options) { _ in
            let values = try await input.getMany(Self.keys)
            return Set(values.values).sorted().joined(separator: " ")
        }
    }

    @Test(arguments: [false, true]) func backgroundRebuildWaitsForExpiredInputs(isStrict: Bool) async throws {
        let preset: CacheOptions = isStrict ? .strict(ttl: .seconds(60)) : .reloadable(ttl: .seconds(60))
        let options = preset.with(copies: 3, staleFor: .seconds(3_600), softTimeout: .zero)
        let make = { @Sendable (peer: CachePeer) in makeDerived("pages", peer, from: makePrices(peer, options), Self.servingStale) }
        try await withTestCluster(3, configure: { $0.minimumPeers = 2 }, prepare: { _ = make($0) }) { cluster in
            let pages = make(cluster.peers[0])
            try await pages.expect(0, "old")
            try await ClusterClock.sleep(for: .milliseconds(100))
            rows.set(0, "new")
            cluster.clock.advance(by: .seconds(61))
            try await pages.expect(0, "old")
            try await ClusterClock.sleep(for: .milliseconds(500))
            #expect(try await pages.getIfPresent(0) == "new")
            #expect(rows.queries == 2 * Self.keys.count)
        }
    }

    @Test(arguments: [false, true], [false, true])
    func refreshKeepsReadersFromWaiting(inputsRefresh: Bool, isIndirect: Bool) async throws {
        let options = inputsRefresh ? Self.refreshing : CacheOptions.reloadable(ttl: .seconds(60))
        let make = { @Sendable (peer: CachePeer) -> Strings in
            let prices = makePrices(peer, options)
            let input = isIndirect ? makeDerived("fragments", peer, from: prices, options) : prices
            return makeDerived("pages", peer, from: input, Self.refreshing)
        }
        try await withTestCluster(3, prepare: { _ = make($0) }) { cluster in
            let pages = make(cluster.peers[0])
            try await pages.expect(0, "old")
            rows.set(0, "new")
            cluster.clock.advance(by: .seconds(55))
            try await pages.expect(0, "old")
            try await ClusterClock.sleep(for: .milliseconds(500))
            cluster.clock.advance(by: .seconds(40))
            #expect(try await pages.getIfPresent(0) == "new")
            #expect(rows.queries == 2 * Self.keys.count)
        }
    }

    @Test(arguments: ["fails", "hangs"]) func buildUsesTheCachedInputIfItsReloadDoesNotSucceed(outage: String) async throws {
        let options = CacheOptions.reloadable(ttl: .seconds(60))
        let make = { @Sendable (peer: CachePeer) in makeDerived("pages", peer, from: makePrices(peer, options), Self.refreshing) }
        try await withTestCluster(3, prepare: { _ = make($0) }) { cluster in
            let pages = make(cluster.peers[0])
            try await pages.expect(0, "old")
            rows.set(0, outage)
            cluster.clock.advance(by: .seconds(30))
            try await pages.expect(1, "old")
            #expect(rows.queries > Self.keys.count)
            #expect(try await pages.getIfPresent(1) == "old")
        }
    }

    /// A reader joins a running build even after a tag removal, because the build's tags are known only when it ends.
    @Test(arguments: [false, true]) func buildStopsWaitingForAHungInputOnceReadersWaitForIt(isInvalidated: Bool) async throws {
        try await withTestCluster(1) { cluster in
            let peer = cluster.peers[0]
            let prices = makePrices(peer, Self.servingStale)
            let pages = makeDerived("pages", peer, from: prices, isInvalidated ? Self.servingStale : Self.refreshing)
            try await pages.expect(0, "old")
            rows.set(0, "hangs")
            cluster.clock.advance(by: .seconds(isInvalidated ? 61 : 58))
            try await pages.expect(0, "old")
            try await ClusterClock.sleep(for: .milliseconds(100))
            if isInvalidated {
                try await prices.set(1, "old")
            } else {
                try await ClusterClock.sleep(for: .seconds(2))
            }
            let start = ClusterClock.monotonicNow
            try await pages.expect(0, "old")
            let wait = (ClusterClock.monotonicNow - start).duration
            #expect(wait < .milliseconds(300))
        }
    }

    @Test func expiredValueIsNotServedInsteadOfUnstoredBuilds() async throws {
        try await withTestCluster(1) { [rows] cluster in
            let peer = cluster.peers[0]
            let prices = peer.cache("prices", key: Int.self, value: String.self, codec: .utf8, options: .reloadable(ttl: .seconds(60))) {
                _,
                _ in
                guard rows[0] != "fails" else { throw Outage() }
                return Loaded(rows[0], isStored: rows[0] == "old")
            }
            let pages = makeDerived("pages", peer, from: prices, Self.servingStale)
            try await pages.expect(0, "old")
            rows.set(0, "new")
            cluster.clock.advance(by: .seconds(61))
            try await pages.expect(0, "old")
            try await ClusterClock.sleep(for: .milliseconds(100))
            try await pages.expect(0, "new")
            rows.set(0, "fails")
            try await pages.expect(0, "old")
        }
    }
}
