#if Node
import ArgumentParser
import CPeerCacheHeap
import Configuration
import Logging
import PeerCache

#if canImport(FoundationEssentials)
import FoundationEssentials
#else
import Foundation
#endif

/// The command line of `peercache-node`. Every option is parsed as an array, so that a repeated option is noticed.
@main
struct NodeCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "peercache-node",
        abstract: "Runs a standalone PeerCache node that programs in any language can use through a Redis client.",
        discussion: """
            Every option can also be set as an environment variable, for example PEERCACHE_SECRET_FILE for --secret-file. Options take \
            precedence. On SIGTERM or Ctrl-C, the node hands off its data to other peers and then exits.
            """,
        version: NodeVersion.description
    )

    @Option(help: .init("The address to listen on for other peers. Default: 127.0.0.1:7600.", valueName: "host:port"))
    var bind: [String] = []

    @Option(help: .init("The address that other peers connect to, if it differs from --bind.", valueName: "host:port"))
    var advertise: [String] = []

    @Option(help: .init("Comma-separated seed addresses for joining the cluster. May include this node.", valueName: "host:port,…"))
    var peers: [String] = []

    @Option(help: .init("A DNS name that resolves to all peers, or the name of an SRV record.", valueName: "name:port"))
    var dns: [String] = []

    @Option(help: .init("The cluster's shared secret. Required unless all peers run on this machine.", valueName: "file"))
    var secretFile: [String] = []

    @Option(help: .init("A second secret that other peers may use during a rotation. Requires --hash-key-file.", valueName: "file"))
    var acceptedSecretFile: [String] = []

    @Option(help: .init("The cluster's original secret, which determines key placement. Always set it once you rotate.", valueName: "file"))
    var hashKeyFile: [String] = []

    @Option(help: .init("This node's PEM certificate, used instead of the secret. It is reloaded when it changes.", valueName: "file"))
    var tlsCertificate: [String] = []

    @Option(help: .init("The certificate's private key.", valueName: "file"))
    var tlsKey: [String] = []

    @Option(help: .init("The root certificates used to verify other peers.", valueName: "file"))
    var tlsRoots: [String] = []

    @Option(help: .init("The DNS names allowed in peer certificates. In *.NAME, the * matches one label.", valueName: "name,…"))
    var tlsNames: [String] = []

    @Option(help: .init("The cluster's name. Default: peercache.", valueName: "name"))
    var cluster: [String] = []

    @Option(help: .init("A 'peer' stores a share of the keys; a 'proxy' only forwards requests. Default: peer.", valueName: "role"))
    var role: [String] = []

    @Option(help: .init("The cache's memory limit, for example 128MB, 256Mi or 0.5GB. Default: 64MB.", valueName: "amount"))
    var memory: [String] = []

    @Option(
        help: .init(
            "Maximum value size, up to 64MB and 3/32 of --memory. Must match on all peers. Default: 8MB (6MB with the default --memory).",
            valueName: "size"
        )
    )
    var valueMax: [String] = []

    @Option(help: .init("This node's zone. Replicas of a key are placed in different zones if possible.", valueName: "name"))
    var zone: [String] = []

    @Option(help: .init("This node's region, as named by the other regions.", valueName: "name"))
    var region: [String] = []

    @Option(
        help: .init(
            "Another region's name and address, such as us=cache.us.example.com:7600. Writing a key here invalidates it there.",
            valueName: "name=host:port,…"
        )
    )
    var otherRegion: [String] = []

    @Option(help: .init("A display name, for example the host name.", valueName: "name"))
    var name: [String] = []

    @Option(help: .init("The address for Redis clients, for example 127.0.0.1:6379. Required.", valueName: "host:port"))
    var redis: [String] = []

    @Option(help: .init("The password for Redis clients. Required unless --redis is a loopback address.", valueName: "file"))
    var redisPasswordFile: [String] = []

    @Option(help: .init("The cache names for databases 0, 1 and so on, or the number of databases. Default: 16.", valueName: "cache,…"))
    var databases: [String] = []

    @Option(help: .init("The number of replicas of each value, including the owner: 1 to 7. Default: 2.", valueName: "count"))
    var copies: [String] = []

    @Option(
        help: .init(
            "The TTL of values that clients set without an expiry, for example 10m or 1h30m. Default: until evicted.",
            valueName: "time"
        )
    )
    var ttl: [String] = []

    @Option(help: .init("A Redis server that keeps values across full restarts: redis://user:password@host:6379/0.", valueName: "url"))
    var tier: [String] = []

    @Option(help: .init("The root certificates that verify a rediss:// tier. Default: the system's.", valueName: "file"))
    var tierRoots: [String] = []

    @Option(help: .init("Whether the tier's values stay valid after its server restarts. Default: false.", valueName: "true|false"))
    var tierDurable: [String] = []

    @Option(help: .init("The address of the admin page, metrics and probes. Default: disabled.", valueName: "host:port"))
    var admin: [String] = []

    @Option(help: .init("The token for the admin page. Required unless --admin is a loopback address.", valueName: "file"))
    var adminTokenFile: [String] = []

    @Flag(help: "Keep the databases' keys off the admin page and out of logs, for example if they are session IDs.")
    var hideKeys = false

    @Option(
        help: .init(
            "How many peers must join before a new cluster serves strict caches. Use over half the cluster. Must match on all peers.",
            valueName: "count"
        )
    )
    var minimumPeers: [String] = []

    @Option(help: .init("trace, debug, info, notice, warning, error or critical. Default: info.", valueName: "level"))
    var logLevel: [String] = []

    /// Collects unexpected arguments, which may include a password. Otherwise the argument parser would print them in its error message.
    @Argument(help: .private)
    var strayArguments: [String] = []

    /// The options that may be repeated. The values of a repeated option are joined into one list.
    private static let cumulativeOptions = ["peers", "otherRegion"]

    /// The name and the values of each option. An option's property has the same name as its setting.
    var optionValues: [(name: String, values: [String])] {
        Mirror(reflecting: self).children.compactMap { label, property in
            // Drop the underscore that Swift adds to the name of a wrapped property.
            guard let name = label?.dropFirst(), let option = property as? Option<[String]> else { return nil }
            return (String(name), option.wrappedValue)
        }
    }

    /// Combines the options with the environment, and logs a warning for anything that has no effect.
    func settings(environment: [String: String], logger: Logger) -> Settings {
        var options: [String: String] = [:]
        if hideKeys {
            options["hideKeys"] = "true"
        }
        for (name, values) in optionValues where !values.isEmpty {
            if Self.cumulativeOptions.contains(name) {
                options[name] = values.joined(separator: ",")
                continue
            }
            options[name] = values.last
            if Set(values).count > 1 {
                logger.warning("\(Settings.option(name)) was given \(values.count) times; only the last value is used")
            }
        }

        let reader = ConfigReader(provider: EnvironmentVariablesProvider(environmentVariables: environment))
        let settings = Settings(reader, options: options, logger: logger)
        settings.warnOfUnknownVariables(in: environment)
        return settings
    }

    /// By default, glibc keeps freed blocks of up to 32 MiB for each thread, so large values could exceed the container's memory limit.
    private static let mappedBlockBytesMin: CInt = 1 << 20

    static func main() async {
        exitOnSignalsDuringStartup()
        peercache_map_large_blocks(mappedBlockBytesMin)
        await main(nil)
    }

    func run() async throws {
        // In `validate()`, this check would hide the parser's error for a misspelt option, because the option's value would count as stray.
        guard strayArguments.isEmpty else {
            throw ValidationError(
                "Unexpected argument. Separate the items of a list with commas, not spaces, and give --hide-keys no value."
            )
        }
        LoggingSystem.bootstrap { OptionNamingLogHandler(base: StreamLogHandler.standardError(label: $0)) }
        let settings = settings(environment: ProcessInfo.processInfo.environment, logger: Logger(label: "peercache"))
        let node: Node
        do {
            node = try Node(settings)
        } catch {
            throw ValidationError(OptionNames.message(for: error, settings: settings))
        }
        do {
            try await node.run()
        } catch {
            throw RunError(description: OptionNames.message(for: error, settings: settings))
        }
    }

    /// An error that stops a node even though its settings are valid, for example because a port is in use.
    private struct RunError: Error, CustomStringConvertible {
        let description: String
    }
}
#else
import Foundation

/// A stub that prints build instructions, because the node's dependencies are only available with the `Node` trait.
@main enum NodeCommand {
    /// `EX_USAGE` from `sysexits.h`, which the argument parser also uses for invalid options.
    private static let usageErrorStatus: Int32 = 64

    static func main() {
        let advice = "peercache-node was built without the Node trait. Use: swift run -c release --traits Node peercache-node\n"
        FileHandle.standardError.write(Data(advice.utf8))
        exit(usageErrorStatus)
    }
}
#endif
