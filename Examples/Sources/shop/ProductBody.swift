import Hummingbird
import ShopAPI

/// The body of `PUT /products/:id`. All fields are required except the ID, which is already in the path.
struct ProductBody: Decodable {
    private static let nameBytesMax = 200
    private static let categoryBytesMax = 200
    private static let descriptionBytesMax = 10_000

    var id: Int?
    var name: String
    var category: String
    var description: String
    var priceCents: Int
    var stock: Int

    /// Returns the product with the ID from the path, or throws a `400 Bad Request` that names the invalid field.
    func product(id: Int) throws -> Product {
        if let bodyID = self.id, bodyID != id {
            throw HTTPError(.badRequest, message: "The product ID in the path (\(id)) does not match the ID in the body (\(bodyID)).")
        }
        guard (1...Self.nameBytesMax).contains(name.utf8.count) else {
            throw HTTPError(.badRequest, message: "name must be 1 to \(Self.nameBytesMax) bytes long.")
        }
        guard category.utf8.count <= Self.categoryBytesMax else {
            throw HTTPError(.badRequest, message: "category must be at most \(Self.categoryBytesMax) bytes.")
        }
        guard description.utf8.count <= Self.descriptionBytesMax else {
            throw HTTPError(.badRequest, message: "description must be at most \(Self.descriptionBytesMax) bytes.")
        }
        guard priceCents >= 0 else {
            throw HTTPError(.badRequest, message: "priceCents is \(priceCents); it must not be negative.")
        }
        guard stock >= 0 else {
            throw HTTPError(.badRequest, message: "stock is \(stock); it must not be negative.")
        }
        return Product(
            id: id,
            name: name,
            category: category,
            description: description,
            priceCents: priceCents,
            stock: stock
        )
    }
}
