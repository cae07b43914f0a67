/// The local cache of ``TwoLevelShopCache``. It holds a fixed number of decoded products, and evicts with the CLOCK algorithm.
struct LocalProducts {
    private struct Entry {
        let product: ShopProduct
        let expiry: ContinuousClock.Instant
        var wasRead = false
    }

    private var entries: [Entry?]
    private var positions: [Int: Int] = [:]
    private var freePositions: [Int]
    private var hand = 0

    init(capacity: Int) {
        entries = Array(repeating: nil, count: capacity)
        freePositions = entries.indices.reversed()
    }

    mutating func read(_ id: Int, now: ContinuousClock.Instant) -> ShopProduct? {
        guard let position = positions[id], let entry = entries[position], entry.expiry > now else { return nil }
        entries[position]?.wasRead = true
        return entry.product
    }

    mutating func insert(_ product: ShopProduct) {
        remove(product.id)
        while freePositions.isEmpty {
            advanceHand()
        }
        let position = freePositions.removeLast()
        entries[position] = Entry(product: product, expiry: .now + ShopSettings.ttl)
        positions[product.id] = position
    }

    mutating func remove(_ id: Int) {
        guard let position = positions.removeValue(forKey: id) else { return }
        entries[position] = nil
        freePositions.append(position)
    }

    /// Evicts the entry under the hand, unless it was read since the hand last passed it.
    private mutating func advanceHand() {
        if let entry = entries[hand], !entry.wasRead {
            remove(entry.product.id)
        }
        entries[hand]?.wasRead = false
        hand = (hand + 1) % entries.count
    }
}
