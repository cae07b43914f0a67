import PeerCache

/// A product of the benchmark's shop. It takes about 1.2 kB as JSON.
struct ShopProduct: Codable, Sendable {
    struct Review: Codable, Sendable {
        var stars: Int
        var title: String
        var text: String
    }

    var id: Int
    var version = 0
    var cents: Int
    var name: String
    var summary: String
    var labels: [String]
    var reviews: [Review]

    init(id: Int) {
        self.id = id
        cents = 100 + id % 9_900
        name = "Product \(id)"
        summary = String(repeating: "Describes the item. ", count: 12)
        labels = (0..<6).map { "label-\((id + $0) % 50)" }
        reviews = (0..<6).map { Review(stars: 1 + (id + $0) % 5, title: "Review \($0)", text: String(repeating: "Good value. ", count: 8)) }
    }
}

/// A shopping cart. It exists only in the cache, like a session.
struct ShopCart: Codable, Sendable {
    var products: [Int] = []
}

/// The cache of the benchmark's shop. It is the only part of the shop that differs between the systems.
protocol ShopCache: Sendable {
    func product(_ id: Int) async throws -> ShopProduct?
    func products(_ ids: [Int]) async throws -> [ShopProduct]
    func invalidate(_ id: Int) async throws
    func cart(_ id: Int) async throws -> ShopCart?
    func setCart(_ id: Int, _ cart: ShopCart) async throws
}

/// The shop on PeerCache.
struct EmbeddedShopCache: ShopCache {
    private let products: Cache<Int, ShopProduct>
    private let carts: Cache<Int, ShopCart>

    init(_ peer: CachePeer, _ database: ShopDatabase) {
        products = peer.cache("products", key: Int.self, value: ShopProduct.self, options: ShopSettings.productOptions) {
            try await database.product($0)
        }
        carts = peer.cache("carts", key: Int.self, value: ShopCart.self, options: ShopSettings.cartOptions)
    }

    func product(_ id: Int) async throws -> ShopProduct? {
        try await products.get(id)
    }

    func products(_ ids: [Int]) async throws -> [ShopProduct] {
        let found = try await products.getMany(ids)
        return ids.compactMap { found[$0] }
    }

    func invalidate(_ id: Int) async {
        await products.invalidate(id)
    }

    func cart(_ id: Int) async throws -> ShopCart? {
        try await carts.get(id)
    }

    func setCart(_ id: Int, _ cart: ShopCart) async throws {
        try await carts.set(id, cart)
    }
}
