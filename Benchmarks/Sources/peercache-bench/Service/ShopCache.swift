import NIOCore
import PeerCache
import PeerCacheBenchSupport
import Synchronization

/// A product of the benchmark's shop. It takes about 1.2 kB as JSON.
struct ShopProduct: Codable, Sendable {
    struct Review: Codable, Sendable {
        var stars: Int
        var title: String
        var text: String
    }

    var id: Int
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

/// Simulates a database. A query takes 2 ms and almost no CPU time, so that the results show only the cost of the cache.
final class ShopDatabase: Sendable {
    let queries = Atomic(0)

    func product(_ id: Int) async throws -> ShopProduct {
        queries.add(1, ordering: .relaxed)
        try await update(id)
        return ShopProduct(id: id)
    }

    func update(_: Int) async throws {
        try await Task.sleep(for: .milliseconds(2))
    }
}

/// The cache of the benchmark's shop. It is the only part of the shop that differs between the two systems.
protocol ShopCache: Sendable {
    func product(_ id: Int) async throws -> ShopProduct?
    func products(_ ids: [Int]) async throws -> [ShopProduct]
    func invalidate(_ id: Int) async throws
    func cart(_ id: Int) async throws -> ShopCart?
    func setCart(_ id: Int, _ cart: ShopCart) async throws
}

private let ttlSeconds = 3600

/// Products use the default options. Carts have three copies and no near cache, as the manual recommends for sessions.
struct EmbeddedShopCache: ShopCache {
    private let products: Cache<Int, ShopProduct>
    private let carts: Cache<Int, ShopCart>

    init(_ peer: CachePeer, _ database: ShopDatabase) {
        let ttl = Duration.seconds(ttlSeconds)
        products = peer.cache("products", key: Int.self, value: ShopProduct.self, options: .init(ttl: ttl)) {
            try await database.product($0)
        }
        carts = peer.cache("carts", key: Int.self, value: ShopCart.self, options: .init(ttl: ttl, copies: 3, ackedBy: 2, nearFor: .zero))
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

/// The usual cache-aside pattern on one Redis server, with the same JSON codec.
struct RedisShopCache: ShopCache {
    let redis: RedisClient
    let database: ShopDatabase
    let productCodec = ValueCodec<ShopProduct>.json
    let cartCodec = ValueCodec<ShopCart>.json

    func product(_ id: Int) async throws -> ShopProduct? {
        try await products([id]).first
    }

    func products(_ ids: [Int]) async throws -> [ShopProduct] {
        var products: [ShopProduct] = []
        for (id, bytes) in zip(ids, try await redis.get(ids.map { "product:\($0)" })) {
            if let bytes {
                products.append(try productCodec.decode(ByteBuffer(bytes: bytes)))
            } else {
                products.append(try await load(id))
            }
        }
        return products
    }

    private func load(_ id: Int) async throws -> ShopProduct {
        let product = try await database.product(id)
        try await redis.set("product:\(id)", Array(buffer: productCodec.encode(product)), seconds: ttlSeconds)
        return product
    }

    func invalidate(_ id: Int) async throws {
        try await redis.remove("product:\(id)")
    }

    func cart(_ id: Int) async throws -> ShopCart? {
        try await redis.get(["cart:\(id)"])[0].map { try cartCodec.decode(ByteBuffer(bytes: $0)) }
    }

    func setCart(_ id: Int, _ cart: ShopCart) async throws {
        try await redis.set("cart:\(id)", Array(buffer: cartCodec.encode(cart)), seconds: ttlSeconds)
    }
}
