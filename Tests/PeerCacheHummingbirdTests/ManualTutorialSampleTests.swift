#if Hummingbird
import HTTPTypes
import Hummingbird
import NIOCore
import PeerCache
import PeerCacheCore
import PeerCacheTestTraits
import ServiceLifecycle
import Testing

/// Runs the tutorial's shop, with a database in memory. `.ci/hummingbird-samples` checks that the page has the same code.
@Suite(.realTime, .timeLimit(.minutes(2))) struct ManualTutorialSampleTests {
    private struct Product: ResponseCodable, Sendable {
        var id: Int
        var name: String
    }

    private enum Database {
        private static let products = Lock<[Int: Product]>([:])

        static func product(_ id: Int) -> Product? {
            products.withLock { $0[id] }
        }

        static func save(_ product: Product) throws {
            products.withLock { $0[product.id] = product }
        }
    }

    @Test func shopCachesAProductUntilItIsRenamed() async throws {
        let process = try CacheProcess(cluster: "tutorial")
        let products = process.peer.cache("products", key: Int.self, value: Product.self, options: .reloadable(ttl: .minutes(5))) { id in
            Database.product(id)
        }

        let router = Router()
        router.get("products/:id") { _, context in
            try await products.get(context.parameters.require("id", as: Int.self))
        }
        router.put("products/:id") { request, context in
            let name = try await String(buffer: request.body.collect(upTo: 1000))
            let product = try Product(id: context.parameters.require("id", as: Int.self), name: name)
            try Database.save(product)
            await products.invalidate(product.id)
            return product
        }

        let app = Application(router: router, services: process.services)
        try await withServer(app) { server in
            try await eventually("the peer is ready") { process.peer.readiness.isReady }
            try Database.save(Product(id: 1, name: "Lamp"))
            #expect(try await server.send("GET", "/products/1").contains("Lamp"))
            try Database.save(Product(id: 1, name: "Not invalidated"))
            #expect(try await server.send("GET", "/products/1").contains("Lamp"))
            #expect(try await server.send("PUT", "/products/1", body: "Armchair").hasPrefix("HTTP/1.1 200"))
            #expect(try await server.send("GET", "/products/1").contains("Armchair"))
        }
    }
}
#endif
