import Foundation
import Logging
import PeerCache

/// One instance of a small service with default options, which `Benchmarks/Availability/run` starts.
///
/// It reads ``Commands`` from standard input, and exits when that closes. SIGTERM stops it gracefully. Records go to standard output, and
/// the peer's log goes to standard error. It uses only public API, so that it can be built with other revisions of the library.
///
/// With `--deployed`, it runs a ``DeployedService`` instead, which the `PEERCACHE_` variables configure.
@main
enum AvailabilityService {
    private static let readinessPollInterval = Duration.milliseconds(50)
    private static let logger = Logger(label: "peercache") { StreamLogHandler.standardError(label: $0) }

    /// Simulates the orchestrator's DNS.
    private struct FileDiscovery: PeerDiscovery {
        let path: String

        func peers() async throws -> [String] {
            try words(inFile: path)
        }
    }

    static func main() async {
        do {
            if CommandLine.arguments.contains("--deployed") {
                let peer = try CachePeer(configuration: .fromEnvironment(cluster: "deployments", logger: logger))
                try await DeployedService(peer: peer).run()
            } else {
                try await run(CachePeer(configuration: configuration(from: CommandLine.arguments)))
            }
            _exit(EXIT_SUCCESS)
        } catch {
            FileHandle.standardError.write(Data("\(error)\n".utf8))
            _exit(EXIT_FAILURE)
        }
    }

    private static func configuration(from arguments: [String]) throws -> CachePeerConfiguration {
        let positional = arguments.dropFirst().filter { $0 != "--admin" }
        guard positional.count == 3, let port = Int(positional[1]) else {
            throw ServiceError(description: "Usage: peercache-availability HOST PORT DISCOVERY_FILE [--admin] | --deployed")
        }
        var configuration = CachePeerConfiguration(cluster: "availability")
        configuration.bind = .init(host: positional[0], port: port)
        configuration.discovery = .custom(FileDiscovery(path: positional[2]))
        configuration.security = .sharedSecret("not a secret, only for the availability test")
        configuration.logger = logger
        if arguments.contains("--admin") {
            configuration.admin = .init(port: 0)
        }
        return configuration
    }

    private static func run(_ peer: CachePeer) async throws {
        let workload = Workload(peer: peer)
        let load = OpenLoop(workload: workload)
        let commands = Commands(peer: peer, workload: workload, items: Items(peer: peer), nearValues: NearValues(peer: peer), load: load)

        signal(SIGTERM, SIG_IGN)
        let termination = DispatchSource.makeSignalSource(signal: SIGTERM, queue: .global())
        termination.setEventHandler { @Sendable in
            Task {
                await load.drain()
                await peer.stop()
            }
        }
        termination.resume()
        defer { termination.cancel() }

        // These jobs have their own threads, so that they continue while the pool is blocked.
        record("id", "\(peer.id)")
        Thread.detachNewThread { load.run() }
        Thread.detachNewThread { reportReadiness(of: peer) }
        Thread.detachNewThread {
            commands.readUntilEndOfInput()
            _exit(EXIT_SUCCESS)
        }
        try await peer.run()
    }

    static func reportReadiness(of peer: CachePeer) {
        while !peer.readiness.isReady {
            Thread.sleep(forTimeInterval: readinessPollInterval.inSeconds)
        }
        record("ready")
    }
}
