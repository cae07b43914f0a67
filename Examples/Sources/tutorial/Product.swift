import Foundation
import Hummingbird

struct Product: ResponseCodable {
    var id: Int
    var name: String
}

/// A stand-in for a database, which stores each product in its own file.
enum Database {
    static func product(_ id: Int) -> Product? {
        print("reading product \(id)")
        guard let data = FileManager.default.contents(atPath: "product-\(id)") else { return nil }
        return Product(id: id, name: String(decoding: data, as: UTF8.self))
    }

    static func save(_ product: Product) throws {
        try Data(product.name.utf8).write(to: URL(filePath: "product-\(product.id)"), options: .atomic)
    }
}
