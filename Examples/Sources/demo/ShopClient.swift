import Foundation
import NIOCore
import NIOFoundationCompat
import NIOHTTP1
import ShopAPI

/// A client for one shop's HTTP API. It opens a single connection on demand and must be used by only one task at a time.
final class ShopClient {
    /// A product's HTML page.
    struct Page {
        var html: String
        /// Whether the page came from the response cache.
        var isHit: Bool
    }

    let shop: ShopProcess
    private var connection: HTTPConnection?

    init(_ shop: ShopProcess) {
        self.shop = shop
    }

    deinit {
        connection?.close()
    }

    func product(_ id: Int) async throws -> Product {
        try await request(.GET, "/products/\(id)", as: Product.self)
    }

    /// Reads a product directly from the database, bypassing the cache.
    func storedProduct(_ id: Int) async throws -> Product {
        try await request(.GET, "/database/\(id)", as: Product.self)
    }

    func update(_ product: Product) async throws {
        let body = ByteBuffer(data: try JSONEncoder().encode(product))
        _ = try await request(.PUT, "/products/\(product.id)", body: body, as: Product.self)
    }

    func page(_ id: Int, query: String = "") async throws -> Page {
        let response = try await send(.GET, "/pages/\(id)\(query)")
        try response.require(.ok, request: "GET /pages/\(id)")
        return Page(html: String(buffer: response.body), isHit: response.isCached)
    }

    /// Changes a product's rating in the database, without invalidating it.
    func addStarInDatabase(_ id: Int) async throws {
        let path = "/database/\(id)/rating"
        try await send(.POST, path).require(.noContent, request: "POST \(path)")
    }

    func statistics(timeout: Duration = HTTPConnection.defaultTimeout) async throws -> ShopStatistics {
        try await request(.GET, "/stats", timeout: timeout, as: ShopStatistics.self)
    }

    func explanation(_ id: Int) async throws -> ShopExplanation {
        try await request(.GET, "/cache/\(id)", as: ShopExplanation.self)
    }

    /// Makes the cached product expire immediately.
    func expire(_ id: Int) async throws {
        let path = "/cache/\(id)/expire"
        try await send(.POST, path).require(.noContent, request: "POST \(path)")
    }

    /// Increments the product's view counter and returns the new count. The timeout is long enough to outlast a pause of the shop.
    func addView(_ id: Int) async throws -> Int {
        try await request(.POST, "/views/\(id)", timeout: .seconds(40), as: ShopViews.self).count
    }

    func views(_ id: Int) async throws -> Int {
        try await request(.GET, "/views/\(id)", as: ShopViews.self).count
    }

    func viewsExplanation(_ id: Int) async throws -> ShopExplanation {
        try await request(.GET, "/views/\(id)/cache", as: ShopExplanation.self)
    }

    /// Returns how often this shop read each of the products from the database.
    func queries(_ ids: ClosedRange<Int>) async throws -> [Int: Int] {
        try await request(.GET, "/stats/queries?first=\(ids.lowerBound)&last=\(ids.upperBound)", as: ShopQueries.self).byProduct
    }

    /// Logs a user in, and returns the session's cookie.
    func logIn(_ name: String) async throws -> String {
        let request = "\(shop.name): POST /session"
        let response = try await send(.POST, "/session?name=\(name)")
        guard response.status == .noContent, let cookie = response.cookie else {
            throw UnexpectedResponse(request: request, response: response)
        }
        return cookie
    }

    /// Returns whether the shop accepts a session's cookie.
    func accepts(cookie: String) async throws -> Bool {
        let response = try await send(.GET, "/session", cookie: cookie)
        guard response.status != .unauthorized else { return false }
        try response.require(.ok, request: "\(shop.name): GET /session")
        return true
    }

    func logOut(cookie: String) async throws {
        try await send(.DELETE, "/session", cookie: cookie).require(.noContent, request: "\(shop.name): DELETE /session")
    }

    func coordination() async throws -> ShopCoordination {
        try await request(.GET, "/coordination", as: ShopCoordination.self)
    }

    /// Sends a `POST` request without a body, and returns the response's status.
    func post(_ path: String) async throws -> HTTPResponseStatus {
        try await send(.POST, path, timeout: .seconds(10)).status
    }

    /// Returns whether the shop reports that it is ready for traffic.
    func isReady() async -> Bool {
        let response = try? await send(.GET, "/readyz", timeout: .seconds(1))
        return response?.status == .ok
    }

    private func request<Value: Decodable>(
        _ method: HTTPMethod,
        _ path: String,
        body: ByteBuffer? = nil,
        timeout: Duration = HTTPConnection.defaultTimeout,
        as type: Value.Type
    ) async throws -> Value {
        let response = try await send(method, path, body: body, timeout: timeout)
        try response.require(.ok, request: "\(shop.name): \(method) \(path)")
        return try JSONDecoder().decode(type, from: response.body)
    }

    private func send(
        _ method: HTTPMethod,
        _ path: String,
        body: ByteBuffer? = nil,
        cookie: String? = nil,
        timeout: Duration = HTTPConnection.defaultTimeout
    ) async throws -> HTTPResponse {
        let connection = try await openConnection()
        return try await connection.send(method, path, body: body, cookie: cookie, timeout: timeout)
    }

    /// Returns the current connection, or a new one if that has been closed.
    private func openConnection() async throws -> HTTPConnection {
        if let connection, connection.isOpen {
            return connection
        }
        let newConnection = try await shop.connect()
        connection = newConnection
        return newConnection
    }
}
