import ArgumentParser
import Foundation
import Logging
import PeerCache
import ServiceLifecycle
import UnixSignals

/// The child process of ``DeployCommand``. It serves a cache, reports the number of loader calls, and leaves gracefully on SIGTERM.
struct DeployPeerCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(commandName: "deploy-peer", shouldDisplay: false)

    @Option var seed: [String] = []
    @OptionGroup var cluster: DeployCluster

    func run() async throws {
        ChildProcess.endWithStandardInput()
        let peer = try CachePeer(configuration: cluster.configuration(seeds: seed))
        let cache = cluster.cache(of: peer)
        let services = ServiceGroup(services: [peer], gracefulShutdownSignals: [.sigterm], logger: Logger(label: "bench"))
        try await withThrowingTaskGroup(of: Void.self) { group in
            group.addTask { try await services.run() }
            group.addTask {
                var isListening = false
                var last = ""
                while !Task.isCancelled {
                    if !isListening, let address = peer.address {
                        isListening = true
                        printLine("listens \(address)")
                    }
                    let loads = peer.snapshot().caches[cache.name]?.loads ?? 0
                    let readiness = peer.readiness
                    let reasons = readiness.reasons.joined(separator: ", ")
                    let line = "state \(readiness.isReady) \(loads) \(peer.snapshot().memberCount) \(reasons)"
                    if line != last {
                        printLine(line)
                    }
                    last = line
                    try? await Task.sleep(for: .milliseconds(50))
                }
            }
            try await group.next()
            printLine("state false \(peer.snapshot().caches[cache.name]?.loads ?? 0) 0")
            group.cancelAll()
        }
    }

    private func printLine(_ line: String) {
        print(line)
        fflush(nil)
    }
}

/// The settings that all processes of ``DeployCommand`` share.
struct DeployCluster: ParsableArguments {
    @Option(help: "The memory of each process, in MiB.") var memory = 128
    @Option(help: "The size of a value, in bytes.") var valueBytes = 100

    func validate() throws {
        guard (16...32_768).contains(memory), (1...1_000_000).contains(valueBytes) else {
            throw ValidationError("--memory must be 16...32768, and --value-bytes 1...1000000")
        }
    }

    /// The options that give a child process the same settings.
    var arguments: [String] { ["--memory", "\(memory)", "--value-bytes", "\(valueBytes)"] }

    func configuration(seeds: [String], weight: Int = 1) -> CachePeerConfiguration {
        var configuration = CachePeerConfiguration(cluster: "bench")
        configuration.bind = .init(host: "127.0.0.1", port: 0)
        configuration.discovery = .peers(seeds)
        configuration.security = .sharedSecret("a secret of the benchmark, long enough")
        configuration.memory = .megabytes(memory)
        configuration.identity.weight = weight
        configuration.logger.logLevel = .error
        return configuration
    }

    /// Registers the benchmark's cache. The near cache is disabled so that every read tests the cluster, and each load takes as long as a
    /// database query.
    func cache(of peer: CachePeer, loaded: @escaping @Sendable () -> Void = {}) -> Cache<Int, String> {
        peer.cache("deploy", key: Int.self, value: String.self, options: .reloadable(nearFor: .zero)) { key in
            loaded()
            try await Task.sleep(for: .milliseconds(20))
            return value
        }
    }

    var value: String { String(repeating: "x", count: valueBytes) }
}
