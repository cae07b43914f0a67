import NIOCore
import PeerCacheEngine
import PeerCacheTestTraits
import PeerCacheTesting
import Testing

@testable import PeerCache
@testable import PeerCacheAdmin
@testable import PeerCacheTestSupport

@Suite(.simulated, .timeLimit(.minutes(2))) struct DoubtTests {
    private static let ageMax = Duration.seconds(5)
    private let rows = Rows()
    private let log = RecordedLog()

    /// Runs `body` with a peer whose only partner is still discovered, but no longer responds.
    private func withPeerInDoubt(hasTier: Bool = false, _ body: (CachePeer, TestCluster) async throws -> Void) async throws {
        let tier = MemoryTierStore()
        let configure: @Sendable (inout CachePeerConfiguration) -> Void = { [log] configuration in
            configuration.logger = log.logger
            if hasTier {
                configuration.tier = .store(tier)
            }
        }
        try await withTestCluster(2, configure: configure) { cluster in
            let (peer, partner) = cluster.pairByPrecedence
            try peer.setLink(to: partner, isBlocked: true)
            try await eventually("the peer is in doubt", seconds: 180) { peer.cluster.isInDoubt && peer.readiness.isReady }
            try await body(peer, cluster)
        }
    }

    private func makeProducts(on peer: CachePeer) -> Cache<Int, String> {
        let options = CacheOptions.reloadable(ttl: .seconds(600)).with(nearFor: .seconds(30), staleFor: .seconds(600))
        return peer.cache("products", key: Int.self, value: String.self, options: options) { [rows] id in rows.query(id) }
    }

    @Test(arguments: [false, true]) func reloadableValuesAreAtMostFiveSecondsOld(hasTier: Bool) async throws {
        try await withPeerInDoubt(hasTier: hasTier) { peer, _ in
            let products = makeProducts(on: peer)
            let derived = CacheOptions.reloadable().with(dependsOn: [products])
            let pages = peer.cache("pages", key: Int.self, value: String.self, options: derived) { try await products.get($0) }
            let fragments = peer.cache("fragments", key: Int.self, value: String.self, options: .reloadable())
            let banner = peer.everywhere("banner", initially: "", refreshEvery: .seconds(600)) { [rows] in rows.query(1) ?? "" }

            for version in ["first", "second", "third"] {
                rows.set(1, version)
                try await ClusterClock.sleep(for: Self.ageMax)
                #expect(products.peek(1) == nil)
                #expect(try await products.getMany([1]) == [1: version])
                #expect(try await products.get(1) == version)
                #expect(try await pages.get(1) == version)
                let fragment = try await fragments.getOrLoad(1) { rows.query(1) }
                #expect(fragment == version)
                #expect(banner.value == version)
            }
        }
    }

    @Test func cacheOnlyValuesAreKept() async throws {
        try await withPeerInDoubt { peer, _ in
            let carts = peer.cache("carts", key: Int.self, value: String.self, options: .cacheOnly())
            let notes = peer.cache("notes", key: Int.self, value: String.self, options: .bestEffort())
            try await carts.set(1, "full")
            try await notes.set(1, "kept")
            _ = try await carts.getOrLoad(2) { "empty" }
            try await ClusterClock.sleep(for: Self.ageMax)
            #expect(try await carts.get(1) == "full")
            #expect(try await notes.get(1) == "kept")
        }
    }

    @Test func cacheOnlyCacheWithALoaderKeepsWrittenValuesButNotLoadedOnes() async throws {
        try await withPeerInDoubt { peer, _ in
            let notes = peer.cache("notes", key: Int.self, value: String.self, options: .cacheOnly()) { _ in nil }
            try await notes.set(1, "written")
            _ = try await notes.getOrLoad(2) { "loaded" }
            try await ClusterClock.sleep(for: Self.ageMax)
            #expect(try await notes.get(1) == "written")
            #expect(try await notes.get(2) == nil)
        }
    }

    @Test func dropRaisesNoClearWatermark() async throws {
        try await withPeerInDoubt { peer, _ in
            let products = makeProducts(on: peer)
            try await products.set(1, "old")
            try await ClusterClock.sleep(for: Self.ageMax)
            #expect(products.peek(1) == nil)
            #expect(peer.engine.store.clearWatermark(products.untyped.index) == .zero)
        }
    }

    @Test func strictCacheDropsItsLoadedValues() async throws {
        let configure: @Sendable (inout CachePeerConfiguration) -> Void = { configuration in
            configuration.minimumPeers = 2
            configuration.strictResetAfter = .seconds(600)
        }
        try await withTestCluster(2, configure: configure) { cluster in
            // These quorums let the survivor read by itself.
            let options = CacheOptions.strict(copies: 2, readFrom: 1, ackedBy: 2)
            let rows = rows
            let (peer, partner) = cluster.pairByPrecedence
            let caches = [peer, partner].map { peer in
                peer.cache("strict", key: Int.self, value: String.self, options: options) { rows.query($0) }
            }
            try await cluster.settle()
            rows.set(1, "old")
            try await caches[0].expect(1, "old")

            try peer.setLink(to: partner, isBlocked: true)
            rows.set(1, "new")
            try await eventually("the peer is in doubt", seconds: 180) { peer.cluster.isInDoubt }
            try await ClusterClock.sleep(for: Self.ageMax)
            #expect(peer.engine.store.usage(of: caches[0].untyped.index).entries == 0)
            try await caches[0].expect(1, "new")
        }
    }

    @Test func confirmedInvalidationsThrowUntilThePartnerReturns() async throws {
        try await withPeerInDoubt { peer, cluster in
            let products = makeProducts(on: peer)
            try await products.set(1, "old")
            await #expect(throws: PeerCacheError.self) { try await products.invalidateConfirmed(1) }
            #expect(products.peek(1) == nil)
            await #expect(throws: PeerCacheError.self) { try await products.invalidateConfirmed(tagged: "row") }
            await #expect(throws: PeerCacheError.self) { try await products.invalidateAllConfirmed() }

            try peer.setLink(to: cluster.pairByPrecedence.loser, isBlocked: false)
            try await cluster.settle()
            try await ClusterClock.sleep(for: Self.ageMax)
            try await products.invalidateConfirmed(1)
            try await products.set(1, "new")
            try await ClusterClock.sleep(for: Self.ageMax)
            #expect(try await products.get(1) == "new")
        }
    }

    @Test func logMetricAndAdminPageReportTheDoubt() async throws {
        try await withPeerInDoubt { peer, cluster in
            let address = try #require(cluster.pairByPrecedence.loser.address)
            try await ClusterClock.sleep(for: .seconds(40))
            let warnings = log.lines.filter { $0.hasPrefix("warning Cannot reach any discovered peer") && $0.contains(address) }
            #expect(warnings.count >= 2)

            let metrics = String(buffer: MetricsPage.text(peer.statistics)).split(separator: "\n")
            #expect(metrics.contains { $0.hasPrefix("peercache_in_doubt{") && $0.contains("} 1") })
            let page = AdminPage(await peer.clusterStatus(), now: "").overview.text
            let text = page.replacing(/<[^>]*>/, with: "").replacing("\u{A0}", with: " ")
            #expect(text.contains("connections to \(address) time out"))
        }
    }
}
