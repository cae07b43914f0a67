#if Node
import Logging
import PeerCache
import PeerCacheRedis
import PeerCacheTransport
import ServiceLifecycle

/// Logs the node's addresses and the peers that it has found. If startup is slow, it also logs why the node is not ready.
struct StartupLogger: Service {
    private static let listeningPollInterval = Duration.milliseconds(20)
    private static let readinessPollInterval = Duration.milliseconds(100)
    private static let warningInterval = Duration.seconds(10)

    let node: Node

    func run() async throws {
        // Stop waiting if the node shuts down.
        try? await cancelWhenGracefulShutdown {
            try await waitUntilListening()
            logAddresses()
            try await waitUntilReady()
            logOtherPeers()
        }
        // Keep running, because the service group shuts down as soon as one of its services returns.
        try? await gracefulShutdown()
    }

    private var isListening: Bool {
        // A proxy does not listen for other peers.
        let hasPeerAddress = node.isProxy || node.peer.address != nil
        return hasPeerAddress && node.redis.address != nil
    }

    private func waitUntilListening() async throws {
        while !isListening {
            try await ClusterClock.sleep(for: Self.listeningPollInterval)
        }
    }

    private func logAddresses() {
        let peerAddress = node.peer.address ?? "none (proxy)"
        let redisAddress = node.redis.address ?? ""
        var adminPage = "disabled"
        if let address = node.peer.adminAddress {
            adminPage = "http://\(address)/"
        }
        node.logger.info("Node is listening", metadata: ["peers": "\(peerAddress)", "redis": "\(redisAddress)", "admin": "\(adminPage)"])
    }

    private func waitUntilReady() async throws {
        let clock = ContinuousClock()
        var lastWarning = clock.now
        while !node.peer.readiness.isReady {
            try await ClusterClock.sleep(for: Self.readinessPollInterval)
            guard clock.now - lastWarning > Self.warningInterval else { continue }

            lastWarning = clock.now
            let reasons = OptionNames.replacingProperties(in: node.peer.readiness.reasons.joined(separator: "; "))
            node.logger.warning("Node is not ready yet", metadata: ["reasons": "\(reasons)"])
        }
    }

    private func logOtherPeers() {
        let snapshot = node.peer.snapshot()
        let others = snapshot.members.filter { $0.id != snapshot.id && $0.status == "alive" }
        let found = others.isEmpty ? "no other peers; running as a single node" : others.map(\.address).joined(separator: ", ")
        node.logger.info("Startup complete; the node is ready", metadata: ["found": "\(found)"])
    }
}
#endif
