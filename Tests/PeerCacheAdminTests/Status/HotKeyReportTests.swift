import PeerCacheAdmin
import PeerCacheTestTraits
import Testing

@testable import PeerCache
@testable import PeerCacheTestSupport

@Suite(.simulated, .timeLimit(.minutes(2))) struct HotKeyReportTests {
    @Test func keysThatWereReadOnceAreNotHot() async throws {
        try await withCluster(of: 1) { peers in
            let cache = peers[0].cache("users", key: Int.self, value: Int.self, options: .reloadable().with(nearFor: .zero))
            for key in Array(1_000..<1_500) + Array(repeating: 7, count: 500) {
                _ = try await cache.get(key)
            }
            let status = peers[0].metrics.recent.status(peers[0].statistics)
            #expect(status.hotKeys.map(\.key) == ["7"])
        }
    }
}
