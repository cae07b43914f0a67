import ArgumentParser
import Synchronization

/// Reads and changes products for the shop's routes, and counts the stale reads.
///
/// A read is stale if it misses a change whose invalidation had returned, on any instance, before the read began.
final class ShopCatalog: Sendable {
    let staleReads = Atomic(0)
    private let cache: any ShopCache
    private let database: ShopDatabase

    init(_ cache: any ShopCache, _ database: ShopDatabase) {
        self.cache = cache
        self.database = database
    }

    func product(_ id: Int) async throws -> ShopProduct {
        let expected = try database.invalidatedVersion(of: id)
        guard let product = try await cache.product(id) else { throw ValidationError("the cache did not return product \(id)") }
        check(product, expectedVersion: expected)
        return product
    }

    func products(_ ids: [Int]) async throws -> [ShopProduct] {
        let expected = try ids.map(database.invalidatedVersion)
        let products = try await cache.products(ids)
        guard products.count == ids.count else { throw ValidationError("the cache did not return all of the products \(ids)") }
        for (product, version) in zip(products, expected) {
            check(product, expectedVersion: version)
        }
        return products
    }

    func change(_ id: Int) async throws {
        let version = try await database.update(id)
        try await cache.invalidate(id)
        try database.recordInvalidation(of: id, version: version)
    }

    private func check(_ product: ShopProduct, expectedVersion: Int) {
        if product.version < expectedVersion {
            staleReads.add(1, ordering: .relaxed)
        }
    }
}
