import Synchronization

/// Chooses the requests that the shop's users send.
struct ShopTraffic: Sendable {
    /// The average number of reads per request in ``reads``, where 26 of 36 requests read 100 products.
    static let readsPerRequest = 100.0 * 26 / 36
    private static let popularitySkew = 0.9

    private let products: Int
    private let zipf: Zipf

    init(products: Int) {
        self.products = products
        zipf = Zipf(count: products, skew: Self.popularitySkew)
    }

    /// The ordinary requests: product pages, lists, carts and changes.
    var mix: ShopLoad.Requests {
        { [products, zipf] random in
            switch Int.random(in: 0..<100, using: &random) {
            case 0..<60:
                "GET /products/\(zipf.rank(using: &random))"
            case 60..<80:
                "GET /lists/" + (0..<10).map { _ in "\(zipf.rank(using: &random))" }.joined(separator: ",")
            case 80..<95:
                "GET /carts/\(Int.random(in: 0..<ShopSettings.cartCount, using: &random))"
            case 95..<99:
                "PUT /carts/\(Int.random(in: 0..<ShopSettings.cartCount, using: &random))"
            default:
                "PUT /products/\(Int.random(in: 0..<products, using: &random))"
            }
        }
    }

    /// Requests that read 100 products each. Like ``mix``, they change one product for every 260 that they read.
    var reads: ShopLoad.Requests {
        { [products, zipf] random in
            if Int.random(in: 0..<36, using: &random) >= 26 {
                return "PUT /products/\(Int.random(in: 0..<products, using: &random))"
            }
            return "GET /totals/" + (0..<100).map { _ in "\(zipf.rank(using: &random))" }.joined(separator: ",")
        }
    }

    /// Returns requests that read each product once, and then end.
    func everyProduct() -> ShopLoad.Requests {
        final class Counter: Sendable {
            let next = Atomic(0)
        }
        let listLength = 10
        let counter = Counter()
        return { [products] _ in
            let first = counter.next.add(listLength, ordering: .relaxed).oldValue
            guard first < products else { return nil }
            let ids = first..<min(first + listLength, products)
            return "GET /lists/" + ids.map { "\($0)" }.joined(separator: ",")
        }
    }
}
