#if Hummingbird
import HTTPTypes
import Hummingbird
import NIOCore
import PeerCache
import PeerCacheTestTraits
import PeerCacheTesting
import PeerCacheTransport
import Testing

@testable import PeerCacheHummingbird
@testable import PeerCacheTestSupport

/// Tests cached pages on a peer whose only partner is still discovered, but no longer responds.
@Suite(.simulated, .timeLimit(.minutes(2))) struct PageDoubtTests {
    /// Returns the version in the response. The page varies, so the cache stores it with both a load and a write.
    private func fetch(from pages: ResponseCache, current version: String) async throws -> String? {
        let head = HTTPRequest(method: .get, scheme: "http", authority: "shop", path: "/")
        let request = Request(head: head, body: RequestBody(buffer: ByteBuffer()))
        let directives = try #require(RequestDirectives(request))
        let key = try #require(ResponseCache.key("shop", "/"))
        let response = try await pages.respond(to: request, directives: directives, urlKey: key) { _ in
            Response(status: .ok, headers: [.cacheControl: "max-age=600", .vary: "Accept-Language", .eTag: version])
        }
        return response.headers[.eTag]
    }

    @Test func pagesAreAtMostFiveSecondsOld() async throws {
        try await withTestCluster(2) { cluster in
            let (peer, partner) = cluster.pairByPrecedence
            let caches = [peer, partner].map { ResponseCache($0) }
            try await cluster.settle()
            _ = try await fetch(from: caches[0], current: "old")
            let cached = try await fetch(from: caches[0], current: "unused")
            try #require(cached == "old")

            try peer.setLink(to: partner, isBlocked: true)
            try await ClusterClock.sleep(for: .seconds(100))
            for version in ["first", "second"] {
                let served = try await fetch(from: caches[0], current: version)
                #expect(served == version)
                try await ClusterClock.sleep(for: .seconds(5))
            }
        }
    }
}
#endif
