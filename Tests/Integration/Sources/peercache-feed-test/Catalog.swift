import Foundation
import PeerCache
import PeerCacheCoordination

/// The service's caches. Values and absences outlive any test, so a missed invalidation stays visible.
struct Catalog: Sendable {
    enum Release: String {
        case current
        /// This release adds the cache `offers`, which the script connects to hand-written triggers.
        case next
        /// This release adds the cache `offers` with a rule that watches only the price.
        case canary
        /// This release adds a rule on a `citext` column to the cache `names`.
        case aliases
        /// This release has only the rule for the products' IDs.
        case benchmark
        /// This release keeps the feed's tables in their own schema.
        case separate

        private static var offersRule: ChangeFeed.Rule {
            .key(schema: "public", table: "products", column: "id", cache: "offers").watching(["price"])
        }

        var triggers: ChangeFeed.Triggers {
            let products = ChangeFeed.Rule.key(schema: "public", table: "products", column: "id", cache: "products")
            let others: [ChangeFeed.Rule] = [
                .key(table: "products", column: "name", cache: "names"),
                .key(table: "products", column: "code", cache: "codes"),
                .tag(table: "products", column: "category", prefix: "category:", cache: "lists"),
            ]
            switch self {
            case .current, .next:
                return .postgreSQL([products] + others + Samples.rules)
            case .canary:
                return .postgreSQL([products] + others + Samples.rules + [Self.offersRule])
            case .aliases:
                return .postgreSQL([products] + others + Samples.rules + [.key(table: "aliases", column: "name", cache: "names")])
            case .benchmark:
                return .postgreSQL([products])
            case .separate:
                return .postgreSQL(schema: "Feed's schema", [products, Self.offersRule])
            }
        }
    }

    static let lifetime = Duration.seconds(86_400)

    /// A product's price by its ID, its name and its UUID.
    private let products: Cache<Int, String>
    private let names: Cache<String, String>
    private let codes: Cache<UUID, String>
    /// The products of a category, with the category as a tag.
    private let lists: Cache<Int, String>
    /// Values that are derived from `products`.
    private let pages: Cache<Int, String>
    private let offers: Cache<Int, String>?
    private let samples: Samples

    init(peer: CachePeer, release: Release) throws {
        let database = try Database()
        var options = CacheOptions.reloadable(ttl: Self.lifetime)
        options.absentFor = Self.lifetime

        func prices<Key: CacheKey>(_ name: String, by column: String) -> Cache<Key, String> {
            peer.cache(name, key: Key.self, value: String.self, options: options) { key in
                let literal = "\(key)".replacing("'", with: "''")
                return try await database.value("SELECT price FROM products WHERE \(column) = '\(literal)'")
            }
        }
        products = prices("products", by: "id")
        names = prices("names", by: "name")
        codes = prices("codes", by: "code")
        samples = Samples(peer: peer, database: database)
        offers = [.next, .canary].contains(release) ? prices("offers", by: "id") : nil

        lists = peer.cache("lists", key: Int.self, value: String.self, codec: .json, options: options) { category, _ in
            let query = "SELECT string_agg(id || ':' || price, ',' ORDER BY id) FROM products WHERE category = \(category)"
            let list = try await database.value(query)
            return Loaded(list ?? "", tags: ["category:\(category)"])
        }

        var pageOptions = CacheOptions.reloadable(ttl: Self.lifetime)
        pageOptions.dependsOn = [products]
        pages = peer.cache("pages", key: Int.self, value: String.self, options: pageOptions) { [products] id in
            try await products.get(id) ?? "not found"
        }
    }

    func get(_ keys: [String], from cache: String) async throws -> [String?] {
        switch cache {
        case "products":
            try await get(keys.compactMap { Int($0) }, from: products)
        case "names":
            try await get(keys, from: names)
        case "codes":
            try await get(keys.compactMap { UUID(uuidString: $0) }, from: codes)
        case "lists":
            try await get(keys.compactMap { Int($0) }, from: lists)
        case "pages":
            try await get(keys.compactMap { Int($0) }, from: pages)
        case "offers":
            try await get(keys.compactMap { Int($0) }, from: offers)
        default:
            try await get(keys, from: samples.caches[cache])
        }
    }

    /// Returns whether both the product and its page have the price.
    func shows(price: String, of id: Int) async throws -> Bool {
        guard try await products.get(id) == price else { return false }
        return try await pages.get(id) == price
    }

    private func get<Key>(_ keys: [Key], from cache: Cache<Key, String>?) async throws -> [String?] {
        guard let cache else { throw Failure("This release has no such cache.") }
        let values = try await cache.getMany(keys)
        return keys.map { values[$0] }
    }
}
