import ArgumentParser
import Foundation
import Hummingbird
import Logging
import NIOCore
import PeerCache
import PeerCacheCoordination
import PeerCacheHummingbird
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
            The cache peer reads the PEERCACHE_ variables. Without them, instances on this machine find each other. If you pass \
            --peer-port, --peers, --dns or --secret, these options determine the peer's address and discovery instead.

            Every option except --exit-with-parent can also be set with an environment variable, such as SHOP_PEER_PORT for --peer-port. \
            The option takes precedence.

            Once it accepts requests, the shop prints 'listening http=HOST:PORT peer=HOST:PORT', followed by ' admin=HOST:PORT' if the \
            admin page is enabled. SIGTERM and SIGINT stop it gracefully.
            """
    )

    private static let shutdownTimeout = Duration.seconds(20)

    @OptionGroup var options: ShopOptions

    static func main() async {
        exitOnSignalsDuringStartup()
        await main(nil)
    }

    func run() async throws {
        let settings = try options.resolved()
        LoggingSystem.bootstrap(StreamLogHandler.standardError)
        var logger = Logger(label: "shop")
        logger.logLevel = settings.logLevel
        if settings.exitWithParent {
            ParentWatch.start()
        }
        if let path = options.blockPoolWhile {
            PoolBlocker.start(triggerFile: path)
        }

        let store = try await openStore(settings)
        let process = try CacheProcess(cluster: settings.cluster ?? "shop", logger: logger) { configuration in
            settings.applyOverrides(to: &configuration)
        }
        let peer = process.peer
        let router = makeRoutes(store: store, peer: peer).router()
        let feed = store.changes.feed(on: peer)
        let coordination = Coordination(peer: peer)
        coordination.addRoutes(to: router)
        process.add(feed, coordination)
        let server = Application(
            router: router,
            configuration: .init(address: Self.httpAddress(settings), serverName: "shop"),
            onServerRunning: { channel in
                let port = channel.localAddress?.port ?? settings.port
                await Self.printAddresses(httpAddress: "\(settings.host):\(port)", peer: peer)
            },
            logger: logger
        )

        do {
            // Services stop in reverse order, so the peer is still running while the server answers its last requests.
            try await runServices(process.services + [server], logger: logger)
        } catch {
            throw Self.explained(error, settings: settings)
        }
    }

    /// Registers the shop's caches with the peer.
    private func makeRoutes(store: ProductStore, peer: CachePeer) -> ShopRoutes {
        var options = CacheOptions.reloadable(ttl: .minutes(5))
        // If the database is down, keep serving products for up to an hour after they expire.
        options.staleFor = .hours(1)
        let products = peer.cache(ShopRoutes.cacheName, key: Int.self, value: Product.self, options: options) { id in
            try await store.product(id)
        }
        // View counters exist only in the cache. With this preset, it takes two crashes to lose an acknowledged increment.
        let views = peer.cache("views", key: Int.self, value: Int.self, options: .cacheOnly())
        return ShopRoutes(store: store, peer: peer, products: products, views: views)
    }

    private static func httpAddress(_ settings: ShopSettings) -> BindAddress {
        settings.host == "::" ? .allInterfaces(port: settings.port) : .hostname(settings.host, port: settings.port)
    }

    private static func printAddresses(httpAddress: String, peer: CachePeer) async {
        guard let peerAddress = await peer.listeningAddress() else { return }
        var line = "listening http=\(httpAddress) peer=\(peerAddress)"
        if let adminAddress = peer.adminAddress {
            line += " admin=\(adminAddress)"
        }
        StandardOutput.print(line)
    }

    private func runServices(_ services: [any Service], logger: Logger) async throws {
        // When one service ends or fails, shut down the other services gracefully. The default is to cancel them, but a cancelled peer
        // cannot hand off its entries.
        let serviceConfigurations = services.map { service in
            ServiceGroupConfiguration.ServiceConfiguration(
                service: service,
                successTerminationBehavior: .gracefullyShutdownGroup,
                failureTerminationBehavior: .gracefullyShutdownGroup
            )
        }
        var configuration = ServiceGroupConfiguration(
            services: serviceConfigurations,
            gracefulShutdownSignals: [.sigterm, .sigint],
            logger: logger
        )
        configuration.maximumGracefulShutdownDuration = Self.shutdownTimeout
        try await ServiceGroup(configuration: configuration).run()
    }

    /// Turns a failure to listen into an error that names the options to change. Other errors are returned unchanged.
    private static func explained(_ error: any Error, settings: ShopSettings) -> any Error {
        switch error {
        case let error as PeerCacheError where error.code == .addressUnavailable:
            var remedy = "Set the cache peer's address with --host (SHOP_HOST) and --peer-port (SHOP_PEER_PORT)"
            if settings.adminPort != nil {
                remedy += ", and the admin port with --admin-port (SHOP_ADMIN_PORT)"
            }
            return StartupError(description: "\(error)\n\(remedy).")
        case let error as IOError where [EADDRINUSE, EADDRNOTAVAIL, EACCES].contains(error.errnoCode):
            // The peer reports its bind errors as `PeerCacheError`, so this error comes from the HTTP server.
            let reason = String(cString: strerror(error.errnoCode))
            return StartupError(
                description: "The HTTP server cannot listen on \(settings.host):\(settings.port): \(reason). "
                    + "Set --port (SHOP_PORT) to a free port and --host (SHOP_HOST) to an address of this machine."
            )
        default:
            return error
        }
    }

    private func openStore(_ settings: ShopSettings) async throws -> ProductStore {
        do {
            return try await ProductStore.open(
                path: settings.database,
                instance: settings.name,
                productCount: settings.productCount,
                queryDelay: settings.queryDelay
            )
        } catch let error as FileLock.OpenFailed {
            throw StartupError(
                description: "--database (SHOP_DATABASE) is '\(settings.database)': \(error). "
                    + "Use a path in a directory that exists and is writable."
            )
        }
    }
}
