import NIOCore
import PeerCache

/// The cache-aside pattern on one Redis server, with PeerCache's JSON codec. A list takes one `MGET`, and its misses load concurrently.
struct RedisShopCache: ShopCache {
    let redis: RedisClient
    let database: ShopDatabase
    let productCodec = ValueCodec<ShopProduct>.json
    let cartCodec = ValueCodec<ShopCart>.json

    static func productKey(_ id: Int) -> String {
        "product:\(id)"
    }

    func product(_ id: Int) async throws -> ShopProduct? {
        try await products([id]).first
    }

    func products(_ ids: [Int]) async throws -> [ShopProduct] {
        let distinct = ids.count == 1 ? ids : Array(Set(ids))
        let found = try await fetch(distinct) { _ in true }
        return ids.compactMap { found[$0] }
    }

    /// Reads products from Redis, and loads the missing ones.
    /// - Parameter mayStore: Returns whether a product that was just loaded may be written to Redis.
    func fetch(_ ids: [Int], mayStore: @escaping @Sendable (Int) -> Bool) async throws -> [Int: ShopProduct] {
        var found = [Int: ShopProduct](minimumCapacity: ids.count)
        var missing: [Int] = []
        for (id, bytes) in zip(ids, try await redis.get(ids.map(Self.productKey))) {
            if let bytes {
                found[id] = try productCodec.decode(bytes)
            } else {
                missing.append(id)
            }
        }
        guard !missing.isEmpty else { return found }

        try await withThrowingTaskGroup(of: ShopProduct.self) { group in
            for id in missing {
                group.addTask { try await load(id, mayStore: mayStore) }
            }
            for try await product in group {
                found[product.id] = product
            }
        }
        return found
    }

    private func load(_ id: Int, mayStore: (Int) -> Bool) async throws -> ShopProduct {
        let product = try await database.product(id)
        let encoded = try productCodec.encode(product)
        if mayStore(id) {
            try await redis.set(Self.productKey(id), encoded, ttl: ShopSettings.ttl)
        }
        return product
    }

    func invalidate(_ id: Int) async throws {
        try await redis.send([["DEL", Self.productKey(id)]])
    }

    func cart(_ id: Int) async throws -> ShopCart? {
        try await redis.send([["GET", "cart:\(id)"]]).bytes.map { try cartCodec.decode($0) }
    }

    func setCart(_ id: Int, _ cart: ShopCart) async throws {
        try await redis.set("cart:\(id)", cartCodec.encode(cart), ttl: ShopSettings.ttl)
    }
}
