import Foundation
import Hummingbird

struct Product: ResponseCodable {
    var id: Int
    var name: String
}

/// A stand-in for the application's existing database. All instances share one file with a product name per line, and each query is logged.
actor Database {
    private let file = URL(filePath: "products.txt")

    func product(_ id: Int) async throws -> Product? {
        print("reading product \(id)")
        try await Task.sleep(for: .milliseconds(50))
        return names.indices.contains(id) ? Product(id: id, name: names[id]) : nil
    }

    func products() async throws -> [Product] {
        print("reading all products")
        try await Task.sleep(for: .milliseconds(200))
        return names.enumerated().map { Product(id: $0.offset, name: $0.element) }
    }

    func save(_ product: Product) throws {
        var names = names
        guard names.indices.contains(product.id) else {
            throw HTTPError(.notFound)
        }
        names[product.id] = product.name
        try Data(names.joined(separator: "\n").utf8).write(to: file, options: .atomic)
    }

    private var names: [String] {
        guard let data = try? Data(contentsOf: file) else {
            return ["Lamp", "Sofa", "Desk"]
        }
        return String(decoding: data, as: UTF8.self).components(separatedBy: "\n")
    }
}
