import ShopAPI
import Synchronization

/// The environment in which checks run. It provides the shops and a supply of products that the background traffic never reads.
final class CheckEnvironment: Sendable {
    /// The number of tasks that send requests when a check reads many products.
    private static let workersMax = 16

    let shops: Shops
    let screen: Screen
    let throttle: Throttle
    /// Whether the running check has needed extra reads to fill the cache, which counts as a missed speed target.
    let hasRefilled = Atomic(false)
    private let freeProducts: Mutex<ClosedRange<Int>>

    init(shops: Shops, screen: Screen, throttle: Throttle, freeProducts: ClosedRange<Int>) {
        self.shops = shops
        self.screen = screen
        self.throttle = throttle
        self.freeProducts = Mutex(freeProducts)
    }

    private var workerCount: Int { throttle.reduced(Self.workersMax) }

    /// Makes sure that three instances are ready, so that a majority remains if one of them fails.
    func startMissingShops() async throws {
        let missing = Shops.initialCount - shops.all.count
        if missing > 0 {
            let started = try await shops.start(missing)
            let names = started.map(\.name).joined(separator: " and ")
            screen.printMessage("Starting \(names), so that two of three instances stay healthy during the check …")
        }
        try await shops.waitForCluster()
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
    @concurrent func read(_ ids: [Int], from shops: [ShopProcess]) async -> [String] {
        await withTaskGroup(of: [String].self) { group in
            for worker in 0..<workerCount {
                group.addTask { await self.read(ids, from: shops, asWorker: worker) }
            }
            return await group.reduce(into: []) { $0 += $1 }
        }
    }

    /// Reads one worker's share of the products, and returns a description of each failed read.
    private func read(_ ids: [Int], from shops: [ShopProcess], asWorker worker: Int) async -> [String] {
        let clients = shops.map { ShopClient($0) }
        var problems: [String] = []
        for index in stride(from: worker, to: ids.count, by: workerCount) {
            let id = ids[index]
            let round = index / workerCount
            let client = clients[(worker + round) % clients.count]
            do {
                let product = try await client.product(id)
                if product.id != id {
                    problems.append("\(client.shop.name) returned product \(product.id) instead of \(id)")
                }
            } catch {
                problems.append("\(client.shop.name): \(error)")
            }
        }
        return problems
    }

    /// Returns how often each product was read from the database, summed over the given shops.
    func queries(_ ids: ClosedRange<Int>, by shops: [ShopProcess]) async throws -> [Int: Int] {
        var counts: [Int: Int] = [:]
        for shop in shops {
            counts.merge(try await ShopClient(shop).queries(ids)) { $0 + $1 }
        }
        return counts
    }

    /// Asks a shop where each of the products is cached.
    @concurrent func explanations(of ids: [Int], asking shop: ShopProcess) async throws -> [Int: ShopExplanation] {
        try await withThrowingTaskGroup(of: [Int: ShopExplanation].self) { group in
            for worker in 0..<workerCount {
                group.addTask {
                    let client = ShopClient(shop)
                    var explanations: [Int: ShopExplanation] = [:]
                    for index in stride(from: worker, to: ids.count, by: self.workerCount) {
                        explanations[ids[index]] = try await client.explanation(ids[index])
                    }
                    return explanations
                }
            }
            return try await group.reduce(into: [:]) { all, part in all.merge(part) { first, _ in first } }
        }
    }
}

extension [Int: ShopExplanation] {
    /// Returns the products that `shop` owns, and throws if there are none.
    func owned(by shop: ShopProcess) throws -> [Int] {
        let owned = filter { $0.value.owner == shop.peer }
        guard !owned.isEmpty else {
            throw CheckSetupError(description: "\(shop.name) (\(shop.peer)) owns none of \(count) products")
        }
        return owned.keys.sorted()
    }
}
