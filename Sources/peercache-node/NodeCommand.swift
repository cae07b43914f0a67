#if Node
import ArgumentParser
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
        abstract: "A member of a PeerCache cluster that runs by itself, for programs in every language.",
        discussion: """
            Every option can be given as an environment variable instead, for example PEERCACHE_SECRET_FILE for --secret-file; the option \
            wins. SIGTERM and Ctrl-C stop the node when the others have taken over what it holds.
            """,
        version: NodeVersion.description)

    @Option(help: .init("Where other peers reach this node. Default: 127.0.0.1:7600.", valueName: "host:port"))
    var bind: [String] = []

    @Option(help: .init("The address that other peers dial, where it is not the one of --bind.", valueName: "host:port"))
    var advertise: [String] = []

    @Option(help: .init("Addresses to ask for the cluster, with commas between them. May name this node, too.", valueName: "host:port,…"))
    var peers: [String] = []

    @Option(help: .init("A name with the addresses of all peers, or of an SRV record.", valueName: "name:port"))
    var dns: [String] = []

    @Option(help: .init("The secret that all peers share. Needed unless all run on this machine.", valueName: "file"))
    var secretFile: [String] = []

    @Option(help: .init("A second secret that other peers may use during a rotation. Needs --hash-key-file.", valueName: "file"))
    var acceptedSecretFile: [String] = []

    @Option(
        help: .init("The cluster's first secret, which decides where keys live. Keep it from the first rotation on.", valueName: "file"))
    var hashKeyFile: [String] = []

    @Option(
        help: .init("In place of the secret: this node's certificate in PEM format, which is read anew when it changes.", valueName: "file")
    )
    var tlsCertificate: [String] = []

    @Option(help: .init("Its private key.", valueName: "file"))
    var tlsKey: [String] = []

    @Option(help: .init("The root certificates that those of peers go back to.", valueName: "file"))
    var tlsRoots: [String] = []

    @Option(help: .init("The DNS names that certificates of peers may have; *.NAME stands for one label more.", valueName: "name,…"))
    var tlsNames: [String] = []

    @Option(help: .init("The cluster's name. Default: peercache.", valueName: "name"))
    var cluster: [String] = []

    @Option(help: .init("'peer' keeps a share of the keys, 'proxy' nothing: it only knows who does. Default: peer.", valueName: "role"))
    var role: [String] = []

    @Option(help: .init("What this node may hold, for example 128MB, 256Mi or 0.5GB. Default: 64MB.", valueName: "amount"))
    var memory: [String] = []

    @Option(
        help: .init("The longest value, at most 64MB and an eighth of the store. The same on all peers. Default: 8MB.", valueName: "size"))
    var valueMax: [String] = []

    @Option(help: .init("Copies of a key are in different zones where that is possible.", valueName: "name"))
    var zone: [String] = []

    @Option(help: .init("The name by which other regions know this one.", valueName: "name"))
    var region: [String] = []

    @Option(
        help: .init(
            "Other regions, each a cluster of its own, which drop what is written here: us=cache.us.example.com:7600.",
            valueName: "name=host:port,…")
    )
    var otherRegion: [String] = []

    @Option(help: .init("A name for people, for example the host's.", valueName: "name"))
    var name: [String] = []

    @Option(help: .init("Where clients of Redis connect, for example 127.0.0.1:6379. Needed.", valueName: "host:port"))
    var redis: [String] = []

    @Option(help: .init("What clients of Redis must send. Needed where other machines reach the port.", valueName: "file"))
    var redisPasswordFile: [String] = []

    @Option(help: .init("The caches that are the databases 0, 1 and so on, or their number. Default: 16.", valueName: "cache,…"))
    var databases: [String] = []

    @Option(help: .init("Peers that hold each value of the databases, 1 to 7. Default: 2.", valueName: "count"))
    var copies: [String] = []

    @Option(
        help: .init(
            "How long values live that clients set without an end, for example 10m or 1h30m. Default: until evicted.", valueName: "time"))
    var ttl: [String] = []

    @Option(help: .init("A Redis that keeps the values when all nodes restart, as redis://user:password@host:6379/0.", valueName: "url"))
    var tier: [String] = []

    @Option(help: .init("Where the admin page, metrics and probes are. Default: nowhere.", valueName: "host:port"))
    var admin: [String] = []

    @Option(help: .init("What the admin page asks for. Needed where other machines reach it.", valueName: "file"))
    var adminTokenFile: [String] = []

    @Flag(help: "Keep the databases' keys off the admin page and out of logs, for example if they are session IDs.")
    var hideKeys = false

    @Option(
        help: .init("As in the programs that use strict caches: more than half of the peers that are started first.", valueName: "count"))
    var minimumPeers: [String] = []

    @Option(help: .init("trace, debug, info, notice, warning, error or critical. Default: info.", valueName: "level"))
    var logLevel: [String] = []

    /// Catches stray words, because the argument parser's own error would print them, and one may be a password.
    @Argument(help: .private)
    var strayArguments: [String] = []

    /// Options whose repetitions add up to one list.
    private static let cumulativeOptions = ["peers", "otherRegion"]

    /// The values of each option, listed by property name, which is also the name of the setting.
    var optionValues: [(name: String, values: [String])] {
        Mirror(reflecting: self).children.compactMap { label, property in
            // The label begins with the underscore of the property wrapper.
            guard let name = label?.dropFirst(), let option = property as? Option<[String]> else { return nil }
            return (String(name), option.wrappedValue)
        }
    }

    /// Combines the options with the environment, and logs a warning for anything that has no effect.
    func settings(environment: [String: String], logger: Logger) -> Settings {
        var options = hideKeys ? ["hideKeys": "true"] : [:]
        for (name, values) in optionValues where !values.isEmpty {
            let isCumulative = Self.cumulativeOptions.contains(name)
            options[name] = isCumulative ? values.joined(separator: ",") : values.last
            if !isCumulative, Set(values).count > 1 {
                logger.warning("\(Settings.option(name)) was given \(values.count) times; only the last value is used")
            }
        }
        let reader = ConfigReader(provider: EnvironmentVariablesProvider(environmentVariables: environment))
        let settings = Settings(reader, options: options, logger: logger)
        settings.warnOfUnknownVariables(in: environment)
        return settings
    }

    func run() async throws {
        // This is not in `validate()`, which would hide the parser's error for a misspelt option that is followed by a value.
        guard strayArguments.isEmpty else {
            throw ValidationError(
                "Unexpected argument. Separate the items of a list with commas, not spaces, and give --hide-keys no value.")
        }
        LoggingSystem.bootstrap { OptionNamingLogHandler(base: StreamLogHandler.standardError(label: $0)) }
        let settings = settings(environment: ProcessInfo.processInfo.environment, logger: Logger(label: "peercache"))
        let node: Node
        do { node = try Node(settings) } catch { throw ValidationError(OptionNames.message(for: error, settings: settings)) }
        do { try await node.run() } catch { throw RunError(description: OptionNames.message(for: error, settings: settings)) }
    }

    /// An error that ends a node whose settings were valid, for example because a port is taken.
    private struct RunError: Error, CustomStringConvertible {
        let description: String
    }
}
#else
import Foundation

/// A stub that prints build instructions, because the node's dependencies are only available with the `Node` trait.
@main enum NodeCommand {
    static func main() {
        let advice = "peercache-node was built without the package's trait Node: swift run -c release --traits Node peercache-node\n"
        FileHandle.standardError.write(Data(advice.utf8))
        exit(64)
    }
}
#endif
