import Foundation
import Logging
import PeerCache
import PeerCacheCoordination
import ServiceLifecycle
import UnixSignals

/// One instance of a service that caches PostgreSQL rows and never calls `invalidate`, so only the change feed keeps it fresh.
/// `Tests/Integration/ChangeFeed/run` and `Benchmarks/ChangeFeed/run` start it.
///
/// The `PEERCACHE_` variables configure the peer, and the `PG` variables name the database. The program reads ``Commands`` from standard
/// input, and exits when that closes. On SIGTERM, it leaves the cluster gracefully. With the argument `statements`, it only prints the
/// triggers' SQL as JSON.
@main enum FeedTestService {
    static func main() async throws {
        let arguments = CommandLine.arguments
        guard arguments.count == 3, let release = Catalog.Release(rawValue: arguments[1]) else { exitWithUsage() }
        let triggers = release.triggers
        if arguments[2] == "statements" {
            let statements = ["migration": try triggers.migration(), "reversal": try triggers.reversal()]
            try FileHandle.standardOutput.write(contentsOf: JSONEncoder().encode(statements))
            return
        }
        guard let checkSeconds = Double(arguments[2]) else { exitWithUsage() }
        LoggingSystem.bootstrap(StreamLogHandler.standardError)

        let peer = try CachePeer(configuration: .fromEnvironment(cluster: "feed-test"))
        let catalog = try Catalog(peer: peer, release: release)
        let connection = try FeedConnection()
        var options = ChangeFeed.Options()
        options.checkInterval = .seconds(checkSeconds)
        let feed = peer.changeFeed("database", triggers: triggers, options: options) { statement in
            try await connection.execute(statement)
        }

        let commands = Commands(peer: peer, catalog: catalog, connection: connection, feed: feed)
        Thread.detachNewThread {
            while let line = readLine() {
                Task { await commands.answer(line) }
            }
            exit(0)
        }
        try await ServiceGroup(services: [peer, feed], gracefulShutdownSignals: [.sigterm], logger: Logger(label: "feed-test")).run()
    }

    private static func exitWithUsage() -> Never {
        FileHandle.standardError.write(Data("usage: peercache-feed-test RELEASE CHECK_SECONDS|statements\n".utf8))
        exit(EX_USAGE)
    }
}
