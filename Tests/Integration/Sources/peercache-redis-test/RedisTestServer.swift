import Foundation
import Logging
import PeerCache
import PeerCacheRedis

/// Runs a cluster in one process, with a Redis port on each peer, for testing Redis clients in other languages. It prints the ports on one
/// line when all peers are ready.
///
///     peercache-redis-test [PEERS] [PASSWORD]
@main enum RedisTestServer {
    static func main() async throws {
        let arguments = CommandLine.arguments.dropFirst()
        let count = arguments.first.flatMap { Int($0) } ?? 1
        var logger = Logger(label: "test")
        logger.logLevel = .error
        var peers: [CachePeer] = []
        var ports: [RedisPort] = []
        try await withThrowingTaskGroup(of: Void.self) { group in
            for _ in 0..<count {
                var configuration = CachePeerConfiguration(cluster: "redis-clients")
                configuration.bind.port = 0
                configuration.discovery = peers.first?.address.map { .peers([$0]) } ?? .none
                configuration.memory = .megabytes(256)
                configuration.logger = logger
                let peer = try CachePeer(configuration: configuration)
                let port = try RedisPort(peer, port: 0, password: arguments.dropFirst().first)
                group.addTask { try await peer.run() }
                group.addTask { try await port.run() }
                while peer.address == nil || port.address == nil {
                    try await Task.sleep(for: .milliseconds(5))
                }
                peers.append(peer)
                ports.append(port)
            }
            while !peers.allSatisfy({ $0.snapshot().memberCount == count && $0.readiness.isReady }) {
                try await Task.sleep(for: .milliseconds(5))
            }
            let numbers = ports.compactMap { $0.address?.split(separator: ":").last.map(String.init) }
            try FileHandle.standardOutput.write(contentsOf: Data((numbers.joined(separator: " ") + "\n").utf8))
            try await group.waitForAll()
        }
    }
}
