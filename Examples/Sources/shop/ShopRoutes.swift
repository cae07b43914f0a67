public import Hummingbird
import PeerCache
public import ShopAPI

extension Product: ResponseEncodable {}
extension ShopStatistics: ResponseEncodable {}
extension ShopQueries: ResponseEncodable {}
extension ShopExplanation: ResponseEncodable {}
extension ShopViews: ResponseEncodable {}

/// The HTTP routes of one instance. Reads go through the cache. A write commits to the database and then invalidates the cached product, so
/// the next read loads the new version. The change feed would invalidate it too, but too late for a client that reads its own write.
struct ShopRoutes: Sendable {
    static let cacheName = "products"
    static let idsPerRequestMax = 500

    let store: ProductStore
    let peer: CachePeer
    let products: Cache<Int, Product>
    let views: Cache<Int, Int>

    func router() -> Router<ShopContext> {
        let router = Router(context: ShopContext.self)
        router.add(middleware: ErrorResponseMiddleware())

        router.get("/products/:id") { _, context in try await get(context) }
        router.get("/products") { request, _ in try await getMany(request) }
        router.put("/products/:id") { request, context in try await put(request, context) }
        router.delete("/products/:id") { _, context in try await delete(context) }

        router.get("/cache/:id") { _, context in try await explain(context) }
        router.post("/cache/:id/expire") { _, context in try await expire(context) }

        router.get("/views/:id") { _, context in try await viewCount(context) }
        router.post("/views/:id") { _, context in try await addView(context) }
        router.get("/views/:id/cache") { _, context in
            try await views.explanation(of: context.productID(), members: peer.snapshot().members)
        }

        router.get("/database/:id") { _, context in try await stored(context) }
        ProductPages(peer: peer, store: store, products: products).addRoutes(to: router)
        Accounts(peer: peer).addRoutes(to: router)

        router.get("/healthz") { _, _ in "alive\n" }
        router.get("/readyz") { _, _ in await ready() }
        router.get("/stats") { _, _ in peer.statistics(cache: Self.cacheName, store: store) }
        router.get("/stats/queries") { request, _ in try queries(request) }
        return router
    }

    private func get(_ context: ShopContext) async throws -> Product {
        let id = try context.productID()
        guard let product = try await products.get(id) else {
            throw HTTPError.noProduct(id)
        }
        return product
    }

    /// Returns the requested products in request order, skipping those that do not exist.
    private func getMany(_ request: Request) async throws -> [Product] {
        guard let text = request.uri.queryParameters["ids"], !text.isEmpty else {
            throw HTTPError(.badRequest, message: "Missing ids. Use /products?ids=1,2,3.")
        }
        let ids = try text.split(separator: ",", omittingEmptySubsequences: false).map(Product.parseID)
        guard ids.count <= Self.idsPerRequestMax else {
            throw HTTPError(.badRequest, message: "Too many IDs (\(ids.count)). The limit is \(Self.idsPerRequestMax) per request.")
        }
        let found = try await products.getMany(ids)
        return ids.compactMap { found[$0] }
    }

    /// Saves a product to the database and then invalidates it in the cache.
    ///
    /// Calling `set` would be unsafe. If two instances save the same product at once, the database and the cache could keep different
    /// versions. Every instance would then serve the wrong version until the entry expires. `invalidate` is safe because it stores no
    /// value. It also prevents any load that started earlier from storing its result.
    private func put(_ request: Request, _ context: ShopContext) async throws -> EditedResponse<Product> {
        let id = try context.productID()
        let body = try await request.decode(as: ProductBody.self, context: context)
        let product = try body.product(id: id)
        let isNew = try await store.save(product)
        await products.invalidate(id)
        return EditedResponse(status: isNew ? .created : .ok, response: product)
    }

    private func delete(_ context: ShopContext) async throws -> HTTPResponse.Status {
        let id = try context.productID()
        let existed = try await store.delete(id)
        // Invalidate even if the database had no such product, because it may still be cached.
        await products.invalidate(id)
        guard existed else {
            throw HTTPError.noProduct(id)
        }
        return .noContent
    }

    private func viewCount(_ context: ShopContext) async throws -> ShopViews {
        let count = try await views.get(context.productID())
        return ShopViews(count: count ?? 0)
    }

    /// Counts a view. If that fails, the status tells the client whether it can safely retry. A 503 means that the view was not counted. A
    /// 504 means that the view may have been counted.
    private func addView(_ context: ShopContext) async throws -> ShopViews {
        do {
            return try await views.update(context.productID()) { count in
                let next = (count ?? 0) + 1
                count = next
                return ShopViews(count: next)
            }
        } catch let error as PeerCacheError where error.code == .peerUnreachable || error.code == .overloaded {
            throw HTTPError(.serviceUnavailable, message: "\(error)")
        } catch let error as PeerCacheError where error.code == .indeterminate {
            throw HTTPError(.gatewayTimeout, message: "\(error)")
        }
    }

    private func stored(_ context: ShopContext) async throws -> Product {
        let id = try context.productID()
        guard let product = try await store.product(id) else {
            throw HTTPError.noProduct(id)
        }
        return product
    }

    /// Expires the cached product so that the next read loads it again. Use this to see what happens during a database outage.
    private func expire(_ context: ShopContext) async throws -> HTTPResponse.Status {
        try await products.touch(context.productID(), ttl: .zero)
        return .noContent
    }

    private func explain(_ context: ShopContext) async throws -> ShopExplanation {
        try await products.explanation(of: context.productID(), members: peer.snapshot().members)
    }

    private func ready() async -> EditedResponse<String> {
        guard peer.readiness.isReady else {
            return EditedResponse(status: .serviceUnavailable, response: "the cache peer is not ready\n")
        }
        guard await store.isReachable() else {
            return EditedResponse(status: .serviceUnavailable, response: "the database is unreachable\n")
        }
        return EditedResponse(status: .ok, response: "ready\n")
    }

    private func queries(_ request: Request) throws -> ShopQueries {
        let parameters = request.uri.queryParameters
        let first = try parameters["first"].map(Product.parseID) ?? 1
        let last = try parameters["last"].map(Product.parseID) ?? Product.idMax
        guard first <= last else {
            throw HTTPError(.badRequest, message: "first=\(first) is greater than last=\(last).")
        }
        return ShopQueries(byProduct: store.queryCounts(in: first...last))
    }

}
