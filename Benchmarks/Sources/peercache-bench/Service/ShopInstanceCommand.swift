import ArgumentParser
import Foundation
import Hummingbird
import Logging
import NIOCore
import PeerCache
import PeerCacheBenchSupport
import Synchronization
import UnixSignals

/// The child process of ``ServiceCommand``: one instance of a Hummingbird shop. It stops gracefully on SIGTERM.
///
/// The process prints `listens HTTP-PORT PEER-ADDRESS` once, and then `state IS-READY QUERIES CPU-NANOSECONDS` ten times a second.
struct ShopInstanceCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(commandName: "shop-instance", shouldDisplay: false)

    @Option(help: "The port of the Redis server. Without it, the shop uses PeerCache.") var redis: Int?
    @Option var seed: [String] = []

    func run() async throws {
        ChildProcess.endWithStandardInput()
        var logger = Logger(label: "shop")
        logger.logLevel = .error
        let database = ShopDatabase()
        let peer = redis == nil ? try makePeer(logger) : nil
        let cache: any ShopCache =
            if let peer {
                EmbeddedShopCache(peer, database)
            } else {
                RedisShopCache(redis: try await RedisClient(port: redis ?? 0), database: database)
            }
        @Sendable func printState(isReady: Bool) {
            let cpu = (try? Clock.processNanoseconds(of: [getpid()])) ?? 0
            Self.printLine("state \(isReady) \(database.queries.load(ordering: .relaxed)) \(cpu)")
        }
        let (ports, listening) = AsyncStream.makeStream(of: Int.self)
        let app = Application(
            router: Self.routes(cache, database),
            configuration: .init(address: .hostname("127.0.0.1", port: 0)),
            services: peer.map { [$0] } ?? [],
            onServerRunning: { listening.yield($0.localAddress?.port ?? 0) },
            logger: logger
        )
        try await withThrowingTaskGroup(of: Void.self) { group in
            group.addTask { try await app.runService(gracefulShutdownSignals: [.sigterm]) }
            group.addTask {
                guard let port = await ports.first(where: { _ in true }) else { return }
                while let peer, peer.address == nil {
                    try await Task.sleep(for: .milliseconds(5))
                }
                Self.printLine("listens \(port) \(peer?.address ?? "none")")
                var isReady = false
                while true {
                    isReady = isReady || peer?.readiness.isReady != false
                    printState(isReady: isReady)
                    try await Task.sleep(for: .milliseconds(100))
                }
            }
            try await group.next()
            group.cancelAll()
        }
        printState(isReady: false)
    }

    private func makePeer(_ logger: Logger) throws -> CachePeer {
        var configuration = CachePeerConfiguration(cluster: "shop")
        configuration.bind = .init(host: "127.0.0.1", port: 0)
        configuration.discovery = seed.isEmpty ? .none : .peers(seed)
        configuration.security = .sharedSecret("a secret of the benchmark, long enough")
        configuration.memory = .megabytes(256)
        configuration.logger = logger
        return try CachePeer(configuration: configuration)
    }

    private static func routes(_ cache: any ShopCache, _ database: ShopDatabase) -> Router<BasicRequestContext> {
        @Sendable func ids(_ context: BasicRequestContext) throws -> [Int] {
            try context.parameters.require("ids").utf8.split(separator: UInt8(ascii: ",")).compactMap { Int(Substring($0)) }
        }
        let router = Router()
        router.get("products/:id") { _, context -> String in
            guard let product = try await cache.product(context.parameters.require("id", as: Int.self)) else {
                throw HTTPError(.notFound)
            }
            let reviews = product.reviews.map { "<li>\($0.stars) stars, \($0.title): \($0.text)</li>" }.joined()
            return "<h1>\(product.name)</h1><p>\(product.summary)</p><p>\(product.cents)</p><ul>\(reviews)</ul>"
        }
        router.get("lists/:ids") { _, context in
            try await cache.products(ids(context)).map { "<li>\($0.name), \($0.cents)</li>" }.joined()
        }
        router.put("products/:id") { _, context -> String in
            let id = try context.parameters.require("id", as: Int.self)
            try await database.update(id)
            try await cache.invalidate(id)
            return "saved"
        }
        router.get("carts/:id") { _, context in
            "\(try await cache.cart(context.parameters.require("id", as: Int.self))?.products ?? [])"
        }
        router.put("carts/:id") { _, context -> String in
            let id = try context.parameters.require("id", as: Int.self)
            try await cache.setCart(id, ShopCart(products: [id, id + 1, id + 2]))
            return "saved"
        }
        // Reads the products one by one, so that the cost of HTTP is spread over many cache reads.
        router.get("totals/:ids") { _, context -> String in
            var cents = 0
            for id in try ids(context) {
                cents += try await cache.product(id)?.cents ?? 0
            }
            return "\(cents)"
        }
        return router
    }

    private static func printLine(_ line: String) {
        FileHandle.standardOutput.write(Data((line + "\n").utf8))
    }
}
