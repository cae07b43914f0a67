// The `peercache-node` executable, which runs a peer with a Redis port so that programs in any language can use a cluster. `NodeCommand`
// parses the command line and the environment, `Node` runs the services, and `OptionNames` rewrites the library's messages in terms of
// command-line options. It requires the `Node` package trait.

#if Node
import Logging
import PeerCache
import PeerCacheRedis
import ServiceLifecycle
import UnixSignals

/// A standalone cache peer that stores the data of Redis clients.
struct Node: Sendable {
    let peer: CachePeer
    let redis: RedisPort
    let isProxy: Bool
    let logger: Logger

    /// Creates the peer and its Redis port without opening any sockets. Throws `PeerCacheError` if a setting is invalid.
    init(_ settings: Settings) throws {
        var logger = settings.logger
        logger.logLevel = try settings.logLevel
        var configuration = try settings.peerConfiguration
        configuration.logger = logger
        self.logger = logger
        isProxy = configuration.role == .observer
        peer = try CachePeer(configuration: configuration)
        redis = try settings.redisPort(peer)
    }

    /// Runs the node until SIGTERM or SIGINT, and then hands off its data to the other peers.
    func run() async throws {
        // The peer comes first, so that it stops last.
        let services: [any Service] = [peer, redis, StartupLogger(node: self)]
        let serviceConfigurations = services.map { service in
            ServiceGroupConfiguration.ServiceConfiguration(
                service: service,
                successTerminationBehavior: .gracefullyShutdownGroup,
                failureTerminationBehavior: .gracefullyShutdownGroup
            )
        }
        let configuration = ServiceGroupConfiguration(
            services: serviceConfigurations,
            gracefulShutdownSignals: [.sigterm, .sigint],
            logger: logger
        )
        try await ServiceGroup(configuration: configuration).run()
    }
}
#endif
