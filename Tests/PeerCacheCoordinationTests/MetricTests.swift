import Foundation
import MetricsTestKit
import PeerCacheTestTraits
import PeerCacheTesting
import Testing

@testable import PeerCache
@testable import PeerCacheCoordination
@testable import PeerCacheTestSupport

@Suite(.simulated, .timeLimit(.minutes(2))) struct CoordinationMetricTests {
    @Test func everyMetricIsDocumented() throws {
        let peer = try CachePeer.alone()
        _ = peer.rateLimiter("a", key: Int.self, limit: 1, per: .seconds(1))
        _ = peer.singleton("a") {}
        _ = peer.channel("a", message: Int.self)
        _ = peer.changeFeed("a", fetch: { _, _ in [] }, acknowledge: { _ in })
        let path = #filePath.replacing(/Tests.PeerCacheCoordinationTests.+/, with: "docs/reference/metrics.md")
        let page = try String(contentsOfFile: path, encoding: .utf8)
        let metrics = peer.statistics.pluginMetrics
        #expect(metrics.count == 22)
        for metric in metrics {
            #expect(page.contains("`\(metric.name)`"), "\(metric.name)")
        }
    }

    @Test func swiftMetricsReceivesTheMetricsOfFeaturesThatAreAddedLater() async throws {
        let metrics = TestMetrics()
        try await withTestCluster(1, configure: { $0.metricsFactory = metrics }) { cluster in
            let limiter = cluster.peers[0].rateLimiter("logins", key: Int.self, limit: 2, per: .hours(1))
            for _ in 0..<5 {
                _ = await limiter.take(1)
            }
            let labels = [("cluster", "test"), ("limiter", "logins")]
            try await eventually("the denials are reported") {
                (try? metrics.expectCounter("peercache_rate_limit_denied_total", labels))?.totalValue == 3
            }
        }
    }
}
