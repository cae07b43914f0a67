#if Node
import Logging
import PeerCache
import PeerCacheRedis
import PeerCacheTransport
import ServiceLifecycle

/// Logs the node's addresses and the peers that it has found. If startup is slow, it also logs why the node is not ready.
struct StartupLogger: Service {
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
