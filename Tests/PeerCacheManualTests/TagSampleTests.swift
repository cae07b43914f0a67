import PeerCache
import PeerCacheTestTraits
import Testing

/// Runs the samples in `tags.md`. `ManualDerivedValueSampleTests` runs the one that needs Hummingbird.
@Suite(.parallel, .timeLimit(.minutes(2))) struct TagSampleTests {
    private struct Product: Codable, Equatable, Sendable {
        var id: Int
        var name: String
    }

    private struct Summary: Codable, Equatable, Sendable {
        let names: [String]

        init(_ product: Product?, related: [Int: Product]) {
            names = [product?.name ?? ""] + related.values.map(\.name)
        }
    }

    private actor Database {
        private var names = [6: "Desk", 7: "Lamp"]

        func product(_ id: Int) throws -> Product? { names[id].map { Product(id: id, name: $0) } }
        func products(in category: String) throws -> [Product] { try names.keys.sorted().compactMap(product) }
        func save(_ product: Product) { names[product.id] = product.name }
    }

    private let database = Database()
    private let process: CacheProcess

    init() throws {
        process = try CacheProcess(cluster: "shop")
    }

    private func relatedIDs(_ id: Int) -> [Int] {
        [id + 1]
    }

    @Test func tagRemovesAListButAnInsertNeedsItsKey() async throws {
        let options = CacheOptions.reloadable(ttl: .minutes(5))
        let lists = process.peer.cache("lists", key: String.self, value: [Product].self, options: options) { category, _ in
            let products = try await database.products(in: category)
            return Loaded(products, tags: products.map { "product:\($0.id)" })
        }
        #expect(try await lists.get("office")?.map(\.name) == ["Desk", "Lamp"])
        await database.save(Product(id: 7, name: "Chair"))

        await lists.invalidate(tagged: "product:7")  // Removes every list that contains product 7.
        #expect(try await lists.get("office")?.map(\.name) == ["Desk", "Chair"])

        await database.save(Product(id: 8, name: "Shelf"))
        await lists.invalidate(tagged: "product:8")
        #expect(try await lists.get("office")?.count == 2)
        await lists.invalidate("office")
        #expect(try await lists.get("office")?.count == 3)
    }

    @Test func summaryIsRemovedWithItsInput() async throws {
        let products = process.peer.cache("products", key: Int.self, value: Product.self, options: .reloadable(ttl: .minutes(5))) { id in
            try await database.product(id)
        }

        var options = CacheOptions.reloadable(ttl: .minutes(5))
        options.dependsOn = [products]
        let summaries = process.peer.cache("summaries", key: Int.self, value: Summary.self, options: options) { id in
            Summary(try await products.get(id), related: try await products.getMany(relatedIDs(id)))
        }
        #expect(try await summaries.get(6)?.names == ["Desk", "Lamp"])
        await database.save(Product(id: 7, name: "Chair"))

        await products.invalidate(7)  // Also removes every summary that was built from product 7.

        #expect(try await summaries.get(6)?.names == ["Desk", "Chair"])
    }
}
