import Synchronization

/// Shows what the shop costs with an almost free cache. Each instance starts with all products in a dictionary and shares nothing, so it
/// never sees the changes and carts of the other instances.
final class DictionaryShopCache: ShopCache {
    private let database: ShopDatabase
    private let products: Mutex<[Int: ShopProduct]>
    private let carts = Mutex<[Int: ShopCart]>([:])

    init(_ database: ShopDatabase) {
        self.database = database
        products = Mutex(Dictionary(uniqueKeysWithValues: database.ids.map { ($0, ShopProduct(id: $0)) }))
    }

    func product(_ id: Int) async throws -> ShopProduct? {
        if let product = products.withLock({ $0[id] }) {
            return product
        }
        let product = try await database.product(id)
        products.withLock { $0[id] = product }
        return product
    }

    func products(_ ids: [Int]) async throws -> [ShopProduct] {
        var found: [ShopProduct] = []
        for id in ids {
            if let product = try await product(id) {
                found.append(product)
            }
        }
        return found
    }

    func invalidate(_ id: Int) {
        products.withLock { $0[id] = nil }
    }

    func cart(_ id: Int) -> ShopCart? {
        carts.withLock { $0[id] }
    }

    func setCart(_ id: Int, _ cart: ShopCart) {
        carts.withLock { $0[id] = cart }
    }
}
