import ShopAPI
import Synchronization

/// The environment in which checks run. It provides the shops and a supply of products that the background traffic never reads.
final class CheckEnvironment: Sendable {
    let shops: Shops
    let screen: Screen
    private let freeProducts: Mutex<ClosedRange<Int>>

    init(shops: Shops, screen: Screen, freeProducts: ClosedRange<Int>) {
        self.shops = shops
        self.screen = screen
        self.freeProducts = Mutex(freeProducts)
    }

    /// Reserves `count` product IDs that have never been requested.
    func takeProducts(_ count: Int) throws -> ClosedRange<Int> {
        try freeProducts.withLock { free in
            guard free.count > count else {
                throw CheckSetupError(description: "only \(free.count) products are left for checks")
            }
            let taken = free.lowerBound...(free.lowerBound + count - 1)
            free = (taken.upperBound + 1)...free.upperBound
            return taken
        }
    }

    /// Reads each product once, spreading the concurrent requests over the shops in round-robin order.
    /// - Returns: A description of each failed read, at most one per product. The array is empty if every read returned the right product.
    @concurrent func read(_ ids: [Int], from shops: [ShopProcess], concurrency: Int = 16) async -> [String] {
        await withTaskGroup(of: [String].self) { group in
            for worker in 0..<concurrency {
                group.addTask {
                    let clients = shops.map { ShopClient($0) }
                    var problems: [String] = []
                    for index in stride(from: worker, to: ids.count, by: concurrency) {
                        let client = clients[(worker + index / concurrency) % clients.count]
                        do {
                            let product = try await client.product(ids[index])
                            if product.id != ids[index] {
                                problems.append("\(client.shop.name) returned product \(product.id) instead of \(ids[index])")
                            }
                        } catch {
                            problems.append("\(client.shop.name): \(error)")
                        }
                    }
                    return problems
                }
            }
            return await group.reduce(into: []) { $0 += $1 }
        }
    }

    /// Returns how often each product was read from the database, summed over the given shops.
    func queries(_ ids: ClosedRange<Int>, by shops: [ShopProcess]) async throws -> [Int: Int] {
        var counts: [Int: Int] = [:]
        for shop in shops {
            counts.merge(try await ShopClient(shop).queries(ids)) { $0 + $1 }
        }
        return counts
    }

    /// Returns the products in `ids` that `shop` owns. The owner of each product is looked up through the shop `other`.
    @concurrent func owned(
        by shop: ShopProcess,
        of ids: ClosedRange<Int>,
        asking other: ShopProcess,
        concurrency: Int = 16
    ) async throws -> [Int] {
        let owned = try await withThrowingTaskGroup(of: [Int].self) { group in
            for worker in 0..<concurrency {
                group.addTask {
                    let client = ShopClient(other)
                    var owned: [Int] = []
                    for id in stride(from: ids.lowerBound + worker, through: ids.upperBound, by: concurrency)
                    where try await client.explanation(id).owner == shop.peer {
                        owned.append(id)
                    }
                    return owned
                }
            }
            return try await group.reduce(into: []) { $0 += $1 }
        }
        guard !owned.isEmpty else {
            throw CheckSetupError(description: "\(shop.name) (\(shop.peer)) owns none of \(ids.count) products")
        }
        return owned
    }
}
