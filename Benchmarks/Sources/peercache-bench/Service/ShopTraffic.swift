import Synchronization

/// Chooses the requests that the shop's users send.
struct ShopTraffic: Sendable {
    /// The average number of reads per request in ``reads``, where 26 of 36 requests read 100 products.
    static let readsPerRequest = 100.0 * 26 / 36
    private static let popularitySkew = 0.9
    private static let listLength = 10

    private final class Counter: Sendable {
        let next = Atomic(0)
    }

    private let products: Int
    private let zipf: Zipf
    /// Every request has one of these sessions, unless there are none.
    private var sessionIDs: [String] = []

    init(products: Int) {
        self.products = products
        zipf = Zipf(count: products, skew: Self.popularitySkew)
    }

    /// Returns the traffic for a deployment, which has its own session IDs.
    func addressed(to deployment: ShopDeployment) -> ShopTraffic {
        var traffic = self
        traffic.sessionIDs = deployment.sessionIDs
        return traffic
    }

    /// The ordinary requests.
    var mix: ShopLoad.Requests {
        { random in
            let line = sessionIDs.isEmpty ? anonymousLine(&random) : loggedInLine(&random)
            return request(line, &random)
        }
    }

    private func anonymousLine(_ random: inout SplitMix) -> String {
        switch Int.random(in: 0..<100, using: &random) {
        case 0..<60:
            "GET /products/\(zipf.rank(using: &random))"
        case 60..<80:
            "GET /lists/" + popularProducts(Self.listLength, &random)
        case 80..<95:
            "GET /carts/\(Int.random(in: 0..<ShopSettings.cartCount, using: &random))"
        case 95..<99:
            "PUT /carts/\(Int.random(in: 0..<ShopSettings.cartCount, using: &random))"
        default:
            "PUT /products/\(Int.random(in: 0..<products, using: &random))"
        }
    }

    /// There are no requests for carts, because the session holds the cart.
    private func loggedInLine(_ random: inout SplitMix) -> String {
        switch Int.random(in: 0..<100, using: &random) {
        case 0..<74:
            "GET /products/\(zipf.rank(using: &random))"
        case 74..<99:
            "GET /lists/" + popularProducts(Self.listLength, &random)
        default:
            "PUT /products/\(Int.random(in: 0..<products, using: &random))"
        }
    }

    /// Requests that read 100 products each. Like ``mix`` without logins, they change one product for every 260 that they read.
    var reads: ShopLoad.Requests {
        { random in
            if Int.random(in: 0..<36, using: &random) >= 26 {
                return request("PUT /products/\(Int.random(in: 0..<products, using: &random))", &random)
            }
            return request("GET /totals/" + popularProducts(100, &random), &random)
        }
    }

    /// Returns requests that read each product once, and then end.
    func everyProduct() -> ShopLoad.Requests {
        let counter = Counter()
        return { random in
            let first = counter.next.add(Self.listLength, ordering: .relaxed).oldValue
            guard first < products else { return nil }
            let ids = first..<min(first + Self.listLength, products)
            return request("GET /lists/" + ids.map { "\($0)" }.joined(separator: ","), &random)
        }
    }

    /// Returns requests that log in each user once, and then end.
    static func logins() -> ShopLoad.Requests {
        let counter = Counter()
        return { _ in
            let user = counter.next.add(1, ordering: .relaxed).oldValue
            guard user < ShopSettings.sessionCount else { return nil }
            return ShopRequest(line: "POST /logins/\(user)")
        }
    }

    /// Returns requests that show a product once in each session, and then end.
    static func onePage(forEachOf sessionIDs: [String]) -> ShopLoad.Requests {
        let counter = Counter()
        return { _ in
            let index = counter.next.add(1, ordering: .relaxed).oldValue
            guard index < sessionIDs.count else { return nil }
            return ShopRequest(line: "GET /products/0", sessionID: sessionIDs[index])
        }
    }

    private func popularProducts(_ count: Int, _ random: inout SplitMix) -> String {
        (0..<count).map { _ in "\(zipf.rank(using: &random))" }.joined(separator: ",")
    }

    private func request(_ line: String, _ random: inout SplitMix) -> ShopRequest {
        ShopRequest(line: line, sessionID: sessionIDs.randomElement(using: &random))
    }
}
