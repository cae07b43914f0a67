import Foundation
import NIOCore
import NIOFoundationCompat
import NIOHTTP1
import ShopAPI

/// The error for an HTTP response with an unexpected status or body.
struct UnexpectedResponse: Error, CustomStringConvertible {
    var request: String
    var status: Int
    var text: String
    var description: String { "\(request) returned status \(status): \(text.prefix(200))" }
}

/// A client for one shop's HTTP API. It opens a single connection on demand and must be used by only one task at a time.
final class ShopClient {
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

    /// Returns a product's HTML page, and whether it came from the response cache.
    func page(_ id: Int, query: String = "") async throws -> (html: String, isHit: Bool) {
        let answer = try await send(.GET, "/pages/\(id)\(query)", timeout: .seconds(5))
        let html = String(buffer: answer.body)
        guard answer.status == 200 else {
            throw UnexpectedResponse(request: "GET /pages/\(id)", status: answer.status, text: html)
        }
        return (html, answer.isCached)
    }

    /// Changes a product's rating in the database, without invalidating it.
    func addStarInDatabase(_ id: Int) async throws {
        let answer = try await send(.POST, "/database/\(id)/rating", timeout: .seconds(5))
        guard answer.status == 204 else {
            throw UnexpectedResponse(request: "POST /database/\(id)/rating", status: answer.status, text: String(buffer: answer.body))
        }
    }

    func statistics(timeout: TimeAmount = .seconds(2)) async throws -> ShopStatistics {
        try await request(.GET, "/stats", timeout: timeout, as: ShopStatistics.self)
    }

    func explanation(_ id: Int) async throws -> ShopExplanation {
        try await request(.GET, "/cache/\(id)", as: ShopExplanation.self)
    }

    /// Makes the cached product expire immediately.
    func expire(_ id: Int) async throws {
        let answer = try await send(.POST, "/cache/\(id)/expire", timeout: .seconds(5))
        guard answer.status == 204 else {
            throw UnexpectedResponse(request: "POST /cache/\(id)/expire", status: answer.status, text: String(buffer: answer.body))
        }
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

    func coordination() async throws -> ShopCoordination {
        try await request(.GET, "/coordination", as: ShopCoordination.self)
    }

    /// Sends a `POST` request without a body, and returns the response's status.
    func post(_ path: String) async throws -> Int {
        try await send(.POST, path, timeout: .seconds(10)).status
    }

    /// Returns whether the shop reports that it is ready for traffic.
    func isReady() async -> Bool {
        (try? await send(.GET, "/readyz", timeout: .seconds(1)))?.status == 200
    }

    private func request<Value: Decodable>(
        _ method: HTTPMethod,
        _ path: String,
        body: ByteBuffer? = nil,
        timeout: TimeAmount = .seconds(5),
        as type: Value.Type
    ) async throws -> Value {
        let answer = try await send(method, path, body: body, timeout: timeout)
        guard answer.status == 200 else {
            throw UnexpectedResponse(
                request: "\(shop.name): \(method) \(path)",
                status: answer.status,
                text: String(buffer: answer.body)
            )
        }
        return try JSONDecoder().decode(type, from: answer.body)
    }

    private func send(
        _ method: HTTPMethod,
        _ path: String,
        body: ByteBuffer? = nil,
        timeout: TimeAmount
    ) async throws -> HTTPResponse {
        let connection = try await opened()
        return try await connection.send(method, path, body: body, timeout: timeout)
    }

    private func opened() async throws -> HTTPConnection {
        if let connection, connection.isOpen {
            return connection
        }
        let fresh = try await HTTPConnection.open(port: try await shop.httpPort())
        connection = fresh
        return fresh
    }
}
