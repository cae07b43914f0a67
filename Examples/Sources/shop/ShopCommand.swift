import ArgumentParser
import Hummingbird
import Logging
import NIOCore
import PeerCache
import ServiceLifecycle
import ShopAPI
import UnixSignals

/// The `shop` command, which runs one instance of a small web shop. It serves HTTP with Hummingbird, stores products in SQLite and caches
/// them with an embedded PeerCache peer.
@main
struct ShopCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "shop",
        abstract: "Runs one instance of a web shop whose instances share a distributed cache.",
        discussion: """
            Every option except --exit-with-parent can also be set with an environment variable, such as SHOP_PEER_PORT for --peer-port. \
            The option takes precedence.

            Once it accepts requests, the shop prints 'listening http=HOST:PORT peer=HOST:PORT', followed by ' admin=HOST:PORT' if the \
            admin page is enabled. SIGTERM and SIGINT stop it gracefully.
            """)

    @OptionGroup var options: ShopOptions

    func run() async throws {
        let settings = try options.resolved()
        LoggingSystem.bootstrap(StreamLogHandler.standardError)
        var logger = Logger(label: "shop")
        logger.logLevel = settings.logLevel
        if settings.exitWithParent { ParentWatch.start() }

        let store = try await ProductStore.open(
            path: settings.database, productCount: settings.productCount, queryDelay: settings.queryDelay)
        let peer = try CachePeer(configuration: settings.peerConfiguration(logger: logger))
        // If the database is down, keep serving products for up to an hour after they expire.
        let options = CacheOptions(ttl: .seconds(300), copies: 2, staleFor: .seconds(3_600))
        let cache = peer.cache(ShopRoutes.cacheName, key: Int.self, value: Product.self, options: options) { id in
            try await store.product(id)
        }
        // View counters exist only in the cache. With these options, it takes two crashes to lose an acknowledged increment.
        let durable = CacheOptions(copies: 3, ackedBy: 2, nearFor: .zero, throwsIfUnreachable: true)
        let views = peer.cache("views", key: Int.self, value: Int.self, options: durable)
        let routes = ShopRoutes(store: store, peer: peer, products: cache, views: views)
        let server = Application(
            router: routes.router(),
            configuration: .init(address: .hostname(settings.host, port: settings.port), serverName: "shop"),
            onServerRunning: { channel in
                let port = channel.localAddress?.port ?? settings.port
                let address = await peer.listeningAddress(), admin = peer.adminAddress.map { " admin=\($0)" } ?? ""
                StandardOutput.print("listening http=\(settings.host):\(port) peer=\(address)\(admin)")
            },
            logger: logger)

        // Services stop in reverse order, so the peer is still running while the server answers its last requests.
        //
        // When one service ends or fails, shut down the other service gracefully. The default is to cancel it, but a cancelled peer cannot
        // hand off its entries.
        let services = [peer as any Service, server].map {
            ServiceGroupConfiguration.ServiceConfiguration(
                service: $0, successTerminationBehavior: .gracefullyShutdownGroup, failureTerminationBehavior: .gracefullyShutdownGroup)
        }
        var group = ServiceGroupConfiguration(
            services: services, gracefulShutdownSignals: [.sigterm, .sigint], logger: logger)
        group.maximumGracefulShutdownDuration = .seconds(20)
        try await ServiceGroup(configuration: group).run()
    }
}
