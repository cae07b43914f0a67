import Foundation
import PeerCacheTestTraits
import PeerCacheTransport
import Testing

@testable import PeerCache
@testable import PeerCacheAdmin
@testable import PeerCacheTestSupport

/// Tests that the admin page says how a cache is set up, and why its hit ratio is low.
@Suite(.simulated, .timeLimit(.minutes(2))) struct CacheExplanationTests {
    private func page(of peer: CachePeer) async -> AdminPage {
        AdminPage(await peer.clusterStatus(), now: "")
    }

    private func load(_ cause: MissCause) -> Loaded<String> {
        switch cause {
        case .uncachedNil:
            Loaded(nil)
        case .tooManyTags:
            Loaded("row", tags: (0..<200).map(String.init))
        case .notStored:
            Loaded("row", isStored: false)
        case .expired:
            Loaded("row", ttl: .milliseconds(200))
        default:
            Loaded("row")
        }
    }

    @Test(arguments: [MissCause.uncachedNil, .tooManyTags, .notStored, .newKey, .expired, .invalidated], [1, 2])
    func lowHitRatioNamesItsCause(cause: MissCause, peerCount: Int) async throws {
        try await withCluster(of: peerCount) { peers in
            let caches = peers.map { $0.cache("rows", key: Int.self, value: String.self) { _, _ in load(cause) } }
            for round in 0..<5 {
                for number in 0..<4 {
                    _ = try await caches[0].get(cause == .newKey ? round * 4 + number : number)
                }
                if cause == .invalidated {
                    await caches[0].invalidate(0..<4)
                }
                try await ClusterClock.sleep(for: .milliseconds(300))
            }

            let page = await page(of: peers[peerCount - 1])
            let summary = cause.summary(hasLoader: true)
            #expect(page.cachesTable.text.contains(summary))
            #expect(page.cache(name: "rows")?.main.text.contains("The hit ratio is low because \(summary)") == true)
        }
    }

    @Test func goodHitRatioNeedsNoExplanation() async throws {
        try await withCluster(of: 1) { peers in
            let cache = peers[0].cache("rows", key: Int.self, value: Int.self) { $0 }
            for number in 0..<100 {
                _ = try await cache.get(number % 10)
            }
            let totals = try #require(await page(of: peers[0]).caches.first)
            #expect(totals.recentReadCount == 100)
            #expect(totals.causeOfLowHitRatio == nil)
        }
    }

    @Test(arguments: [false, true]) func cachedNilCountsAsAHit(readsMany: Bool) async throws {
        try await withCluster(of: 2) { peers in
            let options = CacheOptions.reloadable().with(absentFor: .minutes(1))
            let caches = peers.map { $0.cache("rows", key: Int.self, value: Int.self, options: options) { _ in nil } }
            for _ in 0..<10 {
                if readsMany {
                    _ = try await caches[0].getMany(0..<10)
                    continue
                }
                for number in 0..<10 {
                    _ = try await caches[0].get(number)
                }
            }
            let totals = try #require(await page(of: peers[0]).caches.first)
            #expect(totals.hits > 0.8 * totals.readCount)
            #expect(totals.causeOfLowHitRatio == nil)
        }
    }

    @Test func cachePageShowsKindOptionsAndFeedRulesOfEachRelease() async throws {
        try await withCluster(of: 3) { peers in
            var options = CacheOptions.reloadable(ttl: .minutes(90))
            options.absentFor = .milliseconds(1_500)
            _ = peers[0].cache("rows", key: Int.self, value: Int.self, options: options)
            _ = peers[1].cache("rows", key: Int.self, value: Int.self, options: .cacheOnly())
            peers[0].showFeedRules([("rows", "<rule>"), ("others", "another rule")], ofFeed: "database")

            let text = try #require(await page(of: peers[2]).cache(name: "rows")?.main.text)
            #expect(text.contains("<dd>reloadable</dd>"))
            #expect(text.contains("ttl: 90 min"))
            #expect(text.contains("absentFor: 1500 ms"))
            #expect(text.contains("&lt;rule&gt;"))
            #expect(!text.contains("another rule"))
            #expect(text.contains("<dd>cache-only</dd>"))
            #expect(text.components(separatedBy: "Set-up <small>on ").count == 3)
        }
    }
}
