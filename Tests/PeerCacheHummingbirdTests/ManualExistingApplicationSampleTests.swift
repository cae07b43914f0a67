#if Hummingbird
import HTTPTypes
import Hummingbird
import Logging
import NIOCore
import PeerCache
import PeerCacheTestTraits
import ServiceLifecycle
import Testing

/// Runs the samples in `docs/existing-application.md`. `.ci/hummingbird-samples` checks that the page has the same code.
@Suite(.realTime, .timeLimit(.minutes(2))) struct ManualExistingApplicationSampleTests {
    private struct Product: ResponseCodable, Sendable {
        var id: Int
        var name: String
    }

    private actor Database {
        private var products = [1: Product(id: 1, name: "Lamp")]
        private(set) var readCount = 0

        func product(_ id: Int) throws -> Product? {
            readCount += 1
            return products[id]
        }

        func save(_ product: Product) throws {
            products[product.id] = product
        }
    }

    private let database = Database()

    @Test func shopCachesAProductUntilItIsRenamed() async throws {
        let process = try CacheProcess(cluster: "shop")
        let products = process.peer.cache("products", key: Int.self, value: Product.self, options: .reloadable(ttl: .minutes(5))) { id in
            try await database.product(id)
        }

        let router = Router()
        router.get("products/:id") { _, context in
            try await products.get(context.parameters.require("id", as: Int.self))
        }
        router.put("products/:id") { request, context in
            let name = try await String(buffer: request.body.collect(upTo: 1000))
            let product = try Product(id: context.parameters.require("id", as: Int.self), name: name)
            try await database.save(product)
            await products.invalidate(product.id)
            return product
        }

        let app = Application(router: router, services: process.services)
        try await withServer(app) { server in
            try await eventually("the peer is ready") { process.peer.readiness.isReady }
            #expect(try await server.send("GET", "/products/1").contains("Lamp"))
            #expect(try await server.send("GET", "/products/1").contains("Lamp"))
            #expect(await database.readCount == 1)
            #expect(try await server.send("PUT", "/products/1", body: "Armchair").hasPrefix("HTTP/1.1 200"))
            #expect(try await server.send("GET", "/products/1").contains("Armchair"))
        }
    }

    @Test func configureClosureSetsTheMemory() async throws {
        let logger = Logger(label: "shop")
        let process = try CacheProcess(cluster: "shop", logger: logger) { configuration in
            configuration.memory = .megabytes(256)
        }
        let smallerProcess = try CacheProcess(cluster: "shop") { $0.memory = .megabytes(16) }

        #expect(process.peer.snapshot().storeBytesMax > smallerProcess.peer.snapshot().storeBytesMax)
        await process.stop()
        await smallerProcess.stop()
    }
}
#endif
