// The `peercache-node` executable, which runs a peer with a Redis port so that programs in any language can use a cluster. `NodeCommand`
// parses the command line and the environment, `Node` runs the services, and `OptionNames` rewrites the library's messages in terms of
// command-line options. It requires the `Node` package trait.

#if Node
import Logging
import PeerCache
import PeerCacheRedis
import PeerCacheTransport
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
        let services = ([peer, redis, StartupLogger(node: self)] as [any Service]).map {
            ServiceGroupConfiguration.ServiceConfiguration(
                service: $0,
                successTerminationBehavior: .gracefullyShutdownGroup,
                failureTerminationBehavior: .gracefullyShutdownGroup
            )
        }
        try await ServiceGroup(configuration: .init(services: services, gracefulShutdownSignals: [.sigterm, .sigint], logger: logger)).run()
    }
}

/// Logs the node's addresses and the peers that it has found. If startup is slow, it also logs why the node is not ready.
private struct StartupLogger: Service {
    let node: Node
    private static let warningInterval = Duration.seconds(10)

    func run() async throws {
        let peer = node.peer
        // Stop waiting if the node shuts down.
        try? await cancelWhenGracefulShutdown {
            while !isListening {
                try await ClusterClock.sleep(for: .milliseconds(20))
            }
            node.logger.info(
                "Node is listening",
                metadata: [
                    "peers": "\(peer.address ?? "none (proxy)")", "redis": "\(node.redis.address ?? "")",
                    "admin": "\(peer.adminAddress.map { "http://\($0)/" } ?? "disabled")",
                ]
            )
            let clock = ContinuousClock()
            var lastWarning = clock.now
            while !peer.readiness.isReady {
                try await ClusterClock.sleep(for: .milliseconds(100))
                guard clock.now - lastWarning > Self.warningInterval else { continue }
                lastWarning = clock.now
                let reasons = OptionNames.replacingProperties(in: peer.readiness.reasons.joined(separator: "; "))
                node.logger.warning("Node is not ready yet", metadata: ["reasons": "\(reasons)"])
            }
            let snapshot = peer.snapshot()
            let others = snapshot.members.filter { $0.id != snapshot.id && $0.status == "alive" }
            node.logger.info(
                "Startup complete; the node is ready",
                metadata: [
                    "found":
                        "\(others.isEmpty ? "no other peers; running as a single node" : others.map(\.address).joined(separator: ", "))"
                ]
            )
        }
        try? await gracefulShutdown()
    }

    private var isListening: Bool { (node.isProxy || node.peer.address != nil) && node.redis.address != nil }
}
#endif
