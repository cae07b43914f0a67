import ArgumentParser
import Foundation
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
            The cache peer reads the PEERCACHE_ variables. Without them, instances on this machine find each other. If you pass \
            --peer-port, --peers, --dns or --secret, these options determine the peer's address and discovery instead.

            Every option except --exit-with-parent can also be set with an environment variable, such as SHOP_PEER_PORT for --peer-port. \
            The option takes precedence.

            Once it accepts requests, the shop prints 'listening http=HOST:PORT peer=HOST:PORT', followed by ' admin=HOST:PORT' if the \
            admin page is enabled. SIGTERM and SIGINT stop it gracefully.
            """
    )

    @OptionGroup var options: ShopOptions

    func run() async throws {
        let settings = try options.resolved()
        LoggingSystem.bootstrap(StreamLogHandler.standardError)
        var logger = Logger(label: "shop")
        logger.logLevel = settings.logLevel
        if settings.exitWithParent {
            ParentWatch.start()
        }

        let store = try await openStore(settings)
        let peer = try CachePeer(configuration: settings.peerConfiguration(logger: logger))
        // If the database is down, keep serving products for up to an hour after they expire.
        let options = CacheOptions(ttl: .seconds(300), copies: 2, staleFor: .seconds(3_600))
        let cache = peer.cache(ShopRoutes.cacheName, key: Int.self, value: Product.self, options: options) { id in
            try await store.product(id)
        }
        // View counters exist only in the cache. With this preset, it takes two crashes to lose an acknowledged increment.
        let views = peer.cache("views", key: Int.self, value: Int.self, options: .cacheOnly())
        let routes = ShopRoutes(store: store, peer: peer, products: cache, views: views)
        let router = routes.router()
        let coordination = Coordination(peer: peer)
        coordination.addRoutes(to: router)
        let server = Application(
            router: router,
            configuration: .init(address: .hostname(settings.host, port: settings.port), serverName: "shop"),
            onServerRunning: { channel in
                let port = channel.localAddress?.port ?? settings.port
                guard let address = await peer.listeningAddress() else { return }
                let admin = peer.adminAddress.map { " admin=\($0)" } ?? ""
                StandardOutput.print("listening http=\(settings.host):\(port) peer=\(address)\(admin)")
            },
            logger: logger
        )

        // Services stop in reverse order, so the peer is still running while the server answers its last requests.
        //
        // When one service ends or fails, shut down the other services gracefully. The default is to cancel them, but a cancelled peer
        // cannot hand off its entries.
        let services = [peer as any Service, coordination, server].map {
            ServiceGroupConfiguration.ServiceConfiguration(
                service: $0,
                successTerminationBehavior: .gracefullyShutdownGroup,
                failureTerminationBehavior: .gracefullyShutdownGroup
            )
        }
        var group = ServiceGroupConfiguration(
            services: services,
            gracefulShutdownSignals: [.sigterm, .sigint],
            logger: logger
        )
        group.maximumGracefulShutdownDuration = .seconds(20)
        do {
            try await ServiceGroup(configuration: group).run()
        } catch let error as PeerCacheError where error.code == .addressUnavailable {
            throw StartupError(
                description: "\(error)\nSet the cache peer's address with --host (SHOP_HOST) and --peer-port (SHOP_PEER_PORT)"
                    + (settings.adminPort == nil ? "." : ", and the admin port with --admin-port (SHOP_ADMIN_PORT).")
            )
        } catch let error as IOError where [EADDRINUSE, EADDRNOTAVAIL, EACCES].contains(error.errnoCode) {
            // The peer reports its bind errors as `PeerCacheError`, so this error comes from the HTTP server.
            let reason = String(cString: strerror(error.errnoCode))
            throw StartupError(
                description: "The HTTP server cannot listen on \(settings.host):\(settings.port): \(reason). "
                    + "Set --port (SHOP_PORT) to a free port and --host (SHOP_HOST) to an address of this machine."
            )
        }
    }

    private func openStore(_ settings: ShopSettings) async throws -> ProductStore {
        do {
            return try await ProductStore.open(
                path: settings.database,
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
