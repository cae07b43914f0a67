import Hummingbird
import ShopAPI

// This file parses the product IDs in requests, for both the JSON routes and the pages.

extension Product {
    /// The most characters of an invalid ID that an error message repeats.
    private static let quotedCharactersMax = 40

    /// Parses a product ID, or throws a `400 Bad Request` that explains which IDs are valid.
    static func parseID(_ text: some StringProtocol) throws -> Int {
        guard let id = Int(text), (1...idMax).contains(id) else {
            let quoted = text.prefix(quotedCharactersMax)
            throw HTTPError(.badRequest, message: "'\(quoted)' is not a valid product ID. Use a number from 1 to \(idMax).")
        }
        return id
    }
}

extension ShopContext {
    /// Returns the `:id` parameter of the request's path.
    func productID() throws -> Int {
        try Product.parseID(parameters.require("id"))
    }
}

extension HTTPError {
    static func noProduct(_ id: Int) -> HTTPError {
        HTTPError(.notFound, message: "There is no product \(id).")
    }
}
