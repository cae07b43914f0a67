#if Hummingbird
import HTTPTypes
import Hummingbird
import NIOCore
import PeerCache
import PeerCacheCore
import PeerCacheTestTraits
import Testing

@testable import PeerCacheHummingbird
@testable import PeerCacheTestSupport

/// Tests cached responses that are invalidated with the cached values that their handlers have read.
@Suite(.realTime, .timeLimit(.minutes(2))) struct DependentPagesTests {
    @Test func pageIsRemovedWithAnyProductThatItsHandlerHasRead() async throws {
        let names = Lock([1: "a", 2: "b", 3: "c"])
        let gate = Gate()
        try await withPeers(2) { peers in
            let products = peers.map { $0.cache("products", key: Int.self, value: String.self) { id in names.withLock { $0[id] } } }
            let sites = zip(peers, products).map { peer, products in
                let router = Router()
                router.add(middleware: ResponseCacheMiddleware(ResponseCache(peer, dependsOn: [products])))
                router.get(":id") { _, context in
                    try await gate.pass()
                    let id = try context.parameters.require("id", as: Int.self)
                    async let related = products.getMany([id + 1])
                    let text = try await "\(products.get(id) ?? "-")\(related[id + 1] ?? "-")"
                    return Response(status: .ok, headers: [.cacheControl: "max-age=600"], body: .init(byteBuffer: ByteBuffer(string: text)))
                }
                return Site(router)
            }
            try await eventually("the peers are ready") { peers.allSatisfy(\.readiness.isReady) }
            func expect(_ pages: [String], calls: Int) async throws {
                for site in sites {
                    for (index, page) in pages.enumerated() {
                        #expect(try await site.send("/\(index + 1)").body == page)
                    }
                }
                #expect(gate.calls == calls)
            }
            try await expect(["ab", "bc", "c-"], calls: 3)
            names.withLock { $0[2] = "B" }
            await products[0].invalidate(2)
            try await expect(["aB", "Bc", "c-"], calls: 5)
            names.withLock { $0[4] = "d" }
            await products[1].invalidate(4)
            try await expect(["aB", "Bc", "cd"], calls: 6)
        }
    }

    @Test func variantOutlastsItsExpiredInputButNotAnInvalidation() async throws {
        let isDown = Lock(false)
        try await withPeers { peers in
            let products = peers[0].cache("products", key: Int.self, value: String.self, options: .reloadable(ttl: .seconds(2))) { _ in "a"
            }
            let pages = ResponseCache(peers[0], options: .reloadable().with(staleFor: .seconds(600)), dependsOn: [products])
            let router = Router()
            router.add(middleware: ResponseCacheMiddleware(pages))
            router.get("page") { _, _ in
                if isDown.withLock({ $0 }) {
                    return Response(status: .serviceUnavailable)
                }
                let text = try await products.get(1) ?? "-"
                let headers: HTTPFields = [.cacheControl: "max-age=600", .vary: "Accept-Encoding"]
                return Response(status: .ok, headers: headers, body: .init(byteBuffer: ByteBuffer(string: text)))
            }
            let site = Site(router)
            try await site.send("/page")
            isDown.withLock { $0 = true }
            try await eventually("the product has expired") { try await products.getIfPresent(1) == nil }
            try await Task.sleep(for: .milliseconds(200))
            #expect(try await site.send("/page").body == "a")
            await products.invalidate(1)
            #expect(try await site.send("/page").status == .serviceUnavailable)
        }
    }

    @Test func stalePageThatReplacesAnErrorIsStillRemovedWithItsProduct() async throws {
        let isDown = Lock(false)
        try await withPeers { peers in
            let products = peers[0].cache("products", key: Int.self, value: String.self, options: .reloadable(ttl: .seconds(600))) { _ in
                "a"
            }
            let router = Router()
            router.add(
                middleware: ResponseCacheMiddleware(
                    ResponseCache(peers[0], options: .reloadable().with(staleFor: .seconds(600)), dependsOn: [products])
                )
            )
            router.get("page") { _, _ in
                if isDown.withLock({ $0 }) {
                    return Response(status: .serviceUnavailable)
                }
                let text = try await products.get(1) ?? "-"
                return Response(status: .ok, headers: [.cacheControl: "max-age=1"], body: .init(byteBuffer: ByteBuffer(string: text)))
            }
            let site = Site(router)
            try await site.send("/page")
            isDown.withLock { $0 = true }
            // The page is no longer a hit when it has expired and the handler has been called.
            try await eventually("the stale page replaces an error") {
                let response = try await site.send("/page")
                return response.body == "a" && response.headers[.cacheStatus]?.contains("hit") != true
            }
            await products.invalidate(1)
            #expect(try await site.send("/page").status == .serviceUnavailable)
        }
    }
}
#endif
