import Hummingbird
import NIOCore
import PeerCache
import PeerCacheHummingbird
import ShopAPI

/// The shop's HTML pages. They are cached without tags, and no code invalidates them. PeerCache records which products and ratings each
/// handler reads, and removes the page when one of them changes.
struct ProductPages: Sendable {
    static let ratingsCacheName = "ratings"

    private let store: ProductStore
    private let products: Cache<Int, Product>
    private let ratings: Cache<Int, Int>
    private let pages: ResponseCache

    init(peer: CachePeer, store: ProductStore, products: Cache<Int, Product>) {
        // A real service would audit less often, and keep the default grace period.
        let options = CacheOptions(ttl: .seconds(3_600), audit: .every(.seconds(1), grace: .seconds(1)))
        ratings = peer.cache(Self.ratingsCacheName, key: Int.self, value: Int.self, options: options) { try await store.rating($0) }
        pages = ResponseCache(peer, options: .init(ttl: .seconds(300)), dependsOn: [products, ratings])
        self.store = store
        self.products = products
    }

    func add(to router: Router<ShopContext>, productID: @escaping @Sendable (ShopContext) throws -> Int) {
        router.group("pages").add(middleware: ResponseCacheMiddleware(pages)).get(":id") { _, context in try await page(productID(context))
        }
        // This route has a deliberate bug: it changes a rating without invalidating it. The audit finds the stale value.
        router.post("/database/:id/rating") { _, context in
            try await store.addStar(productID(context))
            return HTTPResponse.Status.noContent
        }
    }

    /// Renders a product, its rating, and the next three products as related ones.
    private func page(_ id: Int) async throws -> Response {
        async let related = products.getMany(id + 1...id + 3)
        guard let product = try await products.get(id) else {
            throw HTTPError(.notFound, message: "There is no product \(id).")
        }
        let stars = try await ratings.get(id) ?? 0
        let links = try await related.values.sorted { $0.id < $1.id }.map { "<li><a href=\"/pages/\($0.id)\">\(escaped($0.name))</a>" }
        let html =
            "<!doctype html><title>\(escaped(product.name))</title><h1>\(escaped(product.name))</h1><p>\(stars) stars<ul>\(links.joined())</ul>"
        return Response(status: .ok, headers: [.contentType: "text/html; charset=utf-8"], body: .init(byteBuffer: ByteBuffer(string: html)))
    }

    private func escaped(_ text: String) -> String {
        text.replacing("&", with: "&amp;").replacing("<", with: "&lt;")
    }
}
