#if Hummingbird
import HTTPTypes
import Hummingbird
import NIOCore
import PeerCache
import PeerCacheTestTraits
import PeerCacheTesting
import Testing

@testable import PeerCacheHummingbird
@testable import PeerCacheTestSupport

/// Tests the removal of pages after a write request, if the first attempt fails.
@Suite(.simulated, .timeLimit(.minutes(2))) struct PageRemovalTests {
    /// There are enough paths for every peer to own some of them.
    private static let paths = (0..<24).map { "/products/\($0)" }

    private func makeRequest(_ method: HTTPRequest.Method, _ path: String) -> Request {
        Request(head: HTTPRequest(method: method, scheme: "http", authority: "shop", path: path), body: RequestBody(buffer: ByteBuffer()))
    }

    /// Requests every page, and returns the distinct `ETag` headers. A page that has to be generated gets `version` as its `ETag`.
    private func versions(in pages: ResponseCache, generating version: String) async throws -> Set<String> {
        var found: Set<String> = []
        for path in Self.paths {
            let request = makeRequest(.get, path)
            let directives = try #require(RequestDirectives(request))
            let key = try #require(ResponseCache.key("shop", path))
            let response = try await pages.respond(to: request, directives: directives, urlKey: key) { _ in
                Response(status: .ok, headers: [.cacheControl: "max-age=3600", .eTag: version])
            }
            found.insert(response.headers[.eTag] ?? "")
        }
        return found
    }

    private func changeAll(in pages: ResponseCache) async {
        await withTaskGroup(of: Void.self) { group in
            for path in Self.paths {
                group.addTask { await pages.removeChanged(by: makeRequest(.put, path), Response(status: .ok)) }
            }
        }
    }

    @Test func eachReleaseServesItsOwnPagesAndRemovesThoseOfBoth() async throws {
        try await withTestCluster(2, configure: { $0.release = $0.identity.name }) { cluster in
            let caches = cluster.peers.map { ResponseCache($0, options: .reloadable().with(nearFor: .zero)) }
            try await cluster.settle()
            for generated in ["1", "2"] {
                #expect(try await versions(in: caches[0], generating: "old \(generated)") == ["old 1"])
                #expect(try await versions(in: caches[1], generating: "new \(generated)") == ["new 1"])
            }
            await changeAll(in: caches[0])
            #expect(try await versions(in: caches[1], generating: "new 3") == ["new 3"])
        }
    }

    @Test func pageIsRemovedAlthoughItsOwnerIsUnresponsive() async throws {
        try await withTestCluster(3, configure: { $0.requestTimeout = .milliseconds(300) }) { cluster in
            let caches = cluster.peers.map { ResponseCache($0) }
            try await cluster.settle()
            #expect(try await versions(in: caches[0], generating: "old") == ["old"])

            try await cluster.pause(cluster.peers[2])
            await changeAll(in: caches[0])
            #expect(try await versions(in: caches[0], generating: "new") == ["new"])

            try await cluster.resume(cluster.peers[2])
            try await PeerCacheTestSupport.eventually("another instance serves the new pages") {
                try await versions(in: caches[1], generating: "new") == ["new"]
            }
        }
    }

    @Test func pageIsRemovedAlthoughTheRequestIsCancelled() async throws {
        try await withTestCluster(3) { cluster in
            let caches = cluster.peers.map { ResponseCache($0) }
            try await cluster.settle()
            #expect(try await versions(in: caches[0], generating: "old") == ["old"])

            await withTaskGroup(of: Void.self) { group in
                group.cancelAll()
                group.addTask { await changeAll(in: caches[0]) }
            }
            #expect(try await versions(in: caches[0], generating: "new") == ["new"])
            try await PeerCacheTestSupport.eventually("another instance serves the new pages") {
                try await versions(in: caches[1], generating: "new") == ["new"]
            }
        }
    }
}
#endif
