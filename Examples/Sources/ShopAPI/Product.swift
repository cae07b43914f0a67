/// A product of the shop. The same type is stored in the database, cached, and sent in HTTP responses.
public struct Product: Codable, Sendable, Equatable {
    /// The product's ID, in the range 1...`Product.idMax`.
    public var id: Int
    /// The product's name, 1...200 bytes long.
    public var name: String
    /// The product's category, at most 200 bytes long.
    public var category: String
    /// The product's description, at most 10,000 bytes long.
    public var description: String
    /// The price in cents, which must not be negative.
    public var priceCents: Int
    /// The number of items in stock, which must not be negative.
    public var stock: Int

    /// The largest ID that the shop accepts.
    public static let idMax = 1_000_000_000

    /// Creates a product without validating its fields.
    public init(id: Int, name: String, category: String, description: String, priceCents: Int, stock: Int) {
        self.id = id
        self.name = name
        self.category = category
        self.description = description
        self.priceCents = priceCents
        self.stock = stock
    }
}
