import ArgumentParser
import Foundation
import Logging
import PeerCache

/// The command-line options. A missing option falls back to its environment variable and then to its default.
struct ShopOptions: ParsableArguments {
    @Option(help: "Address that the HTTP server listens on, and the cache peer if the options below configure it. (default: 127.0.0.1)")
    var host: String?

    @Option(help: "HTTP port; 0 lets the system choose one. (default: 8080)")
    var port: Int?

    @Option(help: "Port of the cache peer; 0 lets the system choose one. (default: 7600)")
    var peerPort: Int?

    @Option(help: "Port of the cache's admin page, on loopback only; 0 lets the system choose one. (default: none)")
    var adminPort: Int?

    @Option(help: "Name of this instance on the admin page, at most 64 bytes. (default: its address)")
    var name: String?

    @Option(help: "Comma-separated seed peers, such as 127.0.0.1:7600,127.0.0.1:7610. (default: none)")
    var peers: String?

    @Option(
        help:
            "DNS name of all instances and their peer port, such as shop-peers:7600. Replaces --peers. (default: none)"
    )
    var dns: String?

    @Option(help: "SQLite file. If it is missing, it is created with sample products. (default: shop.sqlite)")
    var database: String?

    @Option(help: "Number of products in a new database, 1...1000000. (default: 20000)")
    var products: Int?

    @Option(help: "Cluster name. Peers of other clusters are rejected. (default: shop)")
    var cluster: String?

    @Option(help: "Shared secret of at least 16 bytes. Use SHOP_SECRET to keep it out of the process list. (default: none)")
    var secret: String?

    @Option(name: .customLong("memory-mb"), help: "Cache memory limit in MiB, at least 2. (default: 64)")
    var memoryMB: Int?

    @Option(name: .customLong("query-delay-ms"), help: "Delay added to every database query, in milliseconds, 0...60000. (default: 3)")
    var queryDelayMS: Int?

    @Option(help: "trace, debug, info, notice, warning, error or critical. (default: info)")
    var logLevel: String?

    @Flag(help: "Stop when standard input closes, which happens when the parent process exits.")
    var exitWithParent = false

    func resolved() throws -> ShopSettings {
        let level = try setting(logLevel, "SHOP_LOG_LEVEL") ?? "info"
        guard let logLevel = Logger.Level(rawValue: level) else {
            throw ValidationError("'\(level)' is not a valid log level. Use trace, debug, info, notice, warning, error or critical.")
        }
        let secret = try setting(secret, "SHOP_SECRET")
        let adminPort = try number(adminPort, "--admin-port", "SHOP_ADMIN_PORT", in: -1...65_535) ?? -1
        return ShopSettings(
            host: try setting(host, "SHOP_HOST") ?? "127.0.0.1",
            port: try number(port, "--port", "SHOP_PORT", in: 0...65_535) ?? 8080,
            peerPort: try number(peerPort, "--peer-port", "SHOP_PEER_PORT", in: 0...65_535),
            adminPort: adminPort < 0 ? nil : adminPort,
            name: try setting(name, "SHOP_NAME"),
            discovery: try discovery(),
            database: try setting(database, "SHOP_DATABASE") ?? "shop.sqlite",
            productCount: try number(products, "--products", "SHOP_PRODUCTS", in: 1...1_000_000) ?? 20_000,
            cluster: try setting(cluster, "SHOP_CLUSTER"),
            secret: secret == "" ? nil : secret,
            memoryMegabytes: try number(memoryMB, "--memory-mb", "SHOP_MEMORY_MB", in: 2...1_048_576),
            queryDelay: .milliseconds(try number(queryDelayMS, "--query-delay-ms", "SHOP_QUERY_DELAY_MS", in: 0...60_000) ?? 3),
            logLevel: logLevel,
            exitWithParent: exitWithParent
        )
    }

    private func discovery() throws -> CachePeerConfiguration.Discovery? {
        let dns = try setting(dns, "SHOP_DNS") ?? ""
        if let colon = dns.lastIndex(of: ":"), let port = Int(dns[dns.index(after: colon)...]) {
            return .dns(String(dns[..<colon]), port: port)
        }
        guard dns.isEmpty else {
            throw ValidationError("--dns (SHOP_DNS) is '\(dns)'. Use a name and a port, such as shop-peers:7600.")
        }
        let peers = try (setting(peers, "SHOP_PEERS") ?? "").split(separator: ",").map { $0.trimmingCharacters(in: .whitespaces) }
        for peer in peers {
            guard let colon = peer.lastIndex(of: ":"), let port = UInt16(peer[peer.index(after: colon)...]), port > 0 else {
                throw StartupError(
                    description: "--peers (SHOP_PEERS) contains '\(peer)'. Use a host and a port in 1...65535, such as 127.0.0.1:7600."
                )
            }
        }
        return peers.isEmpty ? nil : .peers(peers)
    }

    private func setting<Value: LosslessStringConvertible>(_ option: Value?, _ variable: String) throws -> Value? {
        if let option {
            return option
        }
        guard let text = ProcessInfo.processInfo.environment[variable] else { return nil }
        guard let value = Value(text) else {
            throw ValidationError("\(variable) is '\(text)'. Use a whole number.")
        }
        return value
    }

    private func number(_ option: Int?, _ flag: String, _ variable: String, in range: ClosedRange<Int>) throws -> Int? {
        guard let value = try setting(option, variable) else { return nil }
        guard range.contains(value) else {
            throw ValidationError("\(flag) (\(variable)) must be in \(range.lowerBound)...\(range.upperBound), not \(value).")
        }
        return value
    }
}
