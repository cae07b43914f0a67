#if Hummingbird
import HTTPTypes
import Hummingbird
import NIOCore
import PeerCache
import PeerCacheCoordination
import PeerCacheCore
import PeerCacheHummingbird
import PeerCacheRedis
import PeerCacheTestTraits
import ServiceLifecycle
import Testing

/// Runs the manual's samples that need a Hummingbird server. The peer and the servers use free loopback ports instead of the defaults.
/// `.ci/hummingbird-samples` checks that the pages have the same code.
@Suite(.realTime, .timeLimit(.minutes(2))) struct ManualServerSampleTests {
    private struct Product: ResponseCodable, Sendable {
        var id: Int
        var name: String
    }

    private actor Database {
        private var products = [1: Product(id: 1, name: "Lamp")]
        private(set) var readCount = 0
        private(set) var cleanupCount = 0
        private(set) var exportToken: Int64 = 0

        func product(_ id: Int) throws -> Product? {
            readCount += 1
            return products[id]
        }

        func save(_ product: Product) throws {
            products[product.id] = product
        }

        func deleteExpiredCarts() throws {
            cleanupCount += 1
        }

        func savePosition(_ position: Int, token: Int64) throws {
            exportToken = token
        }
    }

    private let database = Database()
    private let peer: CachePeer

    init() throws {
        peer = try CachePeer(configuration: loopbackConfiguration())
    }

    /// The guide for existing applications builds this shop.
    @Test func shopCachesAProductUntilItIsRenamed() async throws {
        let products = peer.cache("products", key: Int.self, value: Product.self, options: .init(ttl: .seconds(300))) { id in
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

        try await withServer(Application(router: router, services: [peer])) { server in
            try await eventually("the peer is ready") { peer.readiness.isReady }
            #expect(try await server.send("GET", "/products/1").contains("Lamp"))
            #expect(try await server.send("GET", "/products/1").contains("Lamp"))
            #expect(await database.readCount == 1)
            #expect(try await server.send("PUT", "/products/1", body: "Armchair").hasPrefix("HTTP/1.1 200"))
            #expect(try await server.send("GET", "/products/1").contains("Armchair"))
        }
    }

    @Test func redisPortServesClientsBesideTheWebServer() async throws {
        let router = Router()
        let redis = try RedisPort(peer, port: 0, databases: ["texts", "counters"])
        let app = Application(router: router, services: [peer, redis])

        try await withServer(app) { _ in
            try await eventually("the Redis port is ready") { redis.address != nil && peer.readiness.isReady }
            let portText = redis.address?.trimmingPrefix("127.0.0.1:") ?? ""
            let port = try #require(Int(portText))
            try await withConnection(to: port, sending: "*3\r\n$3\r\nSET\r\n$8\r\ngreeting\r\n$5\r\nhello\r\n") { received in
                try await eventually("the value is stored") { received.text == "+OK\r\n" }
            }
        }
    }

    // MARK: Rate limits

    private struct AddressContext: RemoteAddressRequestContext {
        var coreContext: CoreRequestContextStorage
        let remoteAddress: SocketAddress?

        init(source: ApplicationRequestContextSource) {
            coreContext = .init(source: source)
            remoteAddress = source.channel.remoteAddress
        }
    }

    @Test func connectionsFromOneAddressShareALimit() async throws {
        let limiter = peer.rateLimiter("logins", key: String.self, limit: 1, per: .seconds(3_600))
        let router = Router(context: AddressContext.self)
        router.add(middleware: RateLimitMiddleware(limiter))
        router.get("login") { _, _ in "Welcome" }

        try await withServer(Application(router: router, services: [peer])) { server in
            try await eventually("the peer is ready") { peer.readiness.isReady }
            #expect(try await server.send("GET", "/login").hasPrefix("HTTP/1.1 200"))
            #expect(try await server.send("GET", "/login").hasPrefix("HTTP/1.1 429"))
            let decision = await limiter.take(RateLimiter.key(forAddress: "127.0.0.1"))
            #expect(!decision.isAllowed)
        }
    }

    // MARK: Singletons

    private func exportNextBatch() async throws -> Int {
        0
    }

    @Test func singletonRunsUntilTheApplicationShutsDown() async throws {
        let router = Router()
        let cleanup = peer.singleton("cleanup") {
            while true {
                try await database.deleteExpiredCarts()
                try await Task.sleep(for: .minutes(1))
            }
        }
        let app = Application(router: router, services: [peer, cleanup])

        try await withServer(app) { _ in
            try await eventually("the cleanup has run") { await database.cleanupCount > 0 }
        }
    }

    @Test func singletonWritesWithItsFencingToken() async throws {
        let router = Router()
        let export = peer.singleton("export") { lease in
            while true {
                let position = try await exportNextBatch()
                // UPDATE exports SET position = $1, token = $2 WHERE token <= $2
                try await database.savePosition(position, token: lease.token)
                try await Task.sleep(for: .seconds(1))
            }
        }

        try await withServer(Application(router: router, services: [peer, export])) { _ in
            try await eventually("the export has saved its token") { await database.exportToken > 0 }
        }
    }

    // MARK: Event streams

    private static let streamRequest = "GET /prices/lamp HTTP/1.1\r\nHost: shop\r\n\r\n"

    /// Calls `onEnd` when a response's body has returned or thrown.
    private struct BodyEndMiddleware: RouterMiddleware {
        typealias Context = BasicRequestContext

        let onEnd: @Sendable () -> Void

        @concurrent
        func handle(
            _ request: Request,
            context: Context,
            next: @concurrent (Request, Context) async throws -> Response
        ) async throws -> Response {
            let response = try await next(request, context)
            let body = ResponseBody { writer in
                defer { onEnd() }
                try await response.body.write(writer)
            }
            return Response(status: response.status, headers: response.headers, body: body)
        }
    }

    private func addEventStream(of prices: MessageChannel<Int>, to router: Router<BasicRequestContext>) {
        router.get("prices/:product") { request, context in
            let product = try context.parameters.require("product")
            let body = ResponseBody { writer in
                try await request.body.consumeWithCancellationOnInboundClose { _ in
                    for await event in prices.subscribe(to: product) {
                        switch event {
                        case .message(let price):
                            try await writer.write(ByteBuffer(string: "data: \(price)\n\n"))
                        case .missed:
                            try await writer.write(ByteBuffer(string: "data: reload\n\n"))
                        }
                    }
                }
                try await writer.finish(nil)
            }
            return Response(status: .ok, headers: [.contentType: "text/event-stream"], body: body)
        }
    }

    /// Publishes a price until it arrives, because the route subscribes only after it has sent the response's headers.
    private func publish(on prices: MessageChannel<Int>, untilIn received: ReceivedText) async throws {
        try await eventually("the browser receives a price") {
            if received.text.contains("data: 25\n\n") {
                return true
            }
            await prices.publish(25, to: "lamp")
            return false
        }
    }

    @Test func eventStreamEndsWhenTheBrowserDisconnects() async throws {
        let prices = peer.channel("prices", message: Int.self)
        let hasEnded = Lock(false)
        let router = Router()
        router.add(middleware: BodyEndMiddleware { hasEnded.withLock { $0 = true } })
        addEventStream(of: prices, to: router)

        try await withServer(Application(router: router, services: [peer])) { server in
            try await withConnection(to: server.port, sending: Self.streamRequest) { received in
                try await publish(on: prices, untilIn: received)
                let hasEndedEarly = hasEnded.withLock { $0 }
                #expect(!hasEndedEarly)
            }
            try await eventually("the subscription's loop has ended") { hasEnded.withLock { $0 } }
        }
    }

    @Test func eventStreamEndsAtAGracefulShutdown() async throws {
        let prices = peer.channel("prices", message: Int.self)
        let router = Router()
        addEventStream(of: prices, to: router)

        try await withServer(Application(router: router, services: [peer])) { server in
            try await withConnection(to: server.port, sending: Self.streamRequest) { received in
                try await publish(on: prices, untilIn: received)
                await server.services.triggerGracefulShutdown()
                try await eventually("the browser receives the last chunk") { received.text.hasSuffix("\r\n0\r\n\r\n") }
            }
        }
    }
}
#endif
