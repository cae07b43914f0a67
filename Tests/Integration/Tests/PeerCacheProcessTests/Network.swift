import Foundation
import Synchronization

/// Simulates a separate host for each process. The hosts are network namespaces that are connected by one bridge. Tests can cut links, drop
/// packets and partition the network. This class requires root, `ip` and `nft`.
final class Network {
    /// The reason why this machine cannot create a network, or nil if it can.
    static var unavailabilityReason: String? {
        if getuid() != 0 {
            return "not root"
        }
        if !run("ip", "netns", "list") {
            return "ip is not available"
        }
        if !run("nft", "list", "ruleset") {
            return "nft is not available"
        }
        let name = "pcx\(getpid())"
        defer { run("ip", "netns", "del", name) }
        return run("ip", "netns", "add", name) ? nil : "network namespaces are not permitted"
    }

    /// The IP version of a network. The hosts cannot reach each other over the other version.
    enum Family {
        case ipv4
        case ipv6
    }

    let count: Int
    private let family: Family
    private static let createdCount = Atomic<Int>(0)
    /// Makes the names of this network's resources unique. It is short because interface names are limited to 15 characters.
    private let uniqueSuffix = "\(getpid() % 100_000)x\(createdCount.add(1, ordering: .relaxed).newValue)"
    private var bridge: String { "pcb\(uniqueSuffix)" }
    private var table: String { "pct\(uniqueSuffix)" }

    struct Failure: Error {
        let command: String
    }

    init(hosts count: Int, family: Family = .ipv4) throws {
        self.count = count
        self.family = family
        try runOrThrow("ip", "link", "add", bridge, "type", "bridge")
        try runOrThrow("ip", "link", "set", bridge, "up")
        for host in 0..<count {
            try runOrThrow("ip", "netns", "add", namespace(host))
            try runOrThrow("ip", "link", "add", link(host), "type", "veth", "peer", "name", "eth0", "netns", namespace(host))
            try runOrThrow("ip", "link", "set", link(host), "master", bridge, "up")
            try runOrThrow("ip", "-n", namespace(host), "link", "set", "lo", "up")
            switch family {
            case .ipv4:
                try runOrThrow("ip", "-n", namespace(host), "address", "add", "\(address(host))/24", "dev", "eth0")
            case .ipv6:
                try runOrThrow("ip", "-n", namespace(host), "address", "add", "\(address(host))/64", "dev", "eth0", "nodad")
            }
            try runOrThrow("ip", "-n", namespace(host), "link", "set", "eth0", "up")
        }
    }

    deinit {
        remove()
    }

    func remove() {
        heal()
        for host in 0..<count {
            Self.run("ip", "link", "del", link(host))  // The namespace may linger while a process in it is exiting.
            Self.run("ip", "netns", "del", namespace(host))
        }
        Self.run("ip", "link", "del", bridge)
    }

    func namespace(_ host: Int) -> String {
        "pc\(uniqueSuffix)n\(host)"
    }

    func address(_ host: Int) -> String {
        family == .ipv4 ? "10.77.0.\(host + 1)" : "fd77::\(host + 1)"
    }

    func endpoint(_ host: Int) -> String {
        family == .ipv4 ? "\(address(host)):7600" : "[\(address(host))]:7600"
    }

    private func link(_ host: Int) -> String {
        "pc\(uniqueSuffix)v\(host)"
    }

    /// Gives the host a default route that leads to the bridge. No host forwards the packets that take this route.
    func addDefaultRoute(_ host: Int) throws {
        try runOrThrow("ip", family == .ipv4 ? "-4" : "-6", "-n", namespace(host), "route", "add", "default", "dev", "eth0")
    }

    /// Adds an IPv4 default route through an interface that is connected to no other host.
    func addIsolatedDefaultRoute(_ host: Int, from address: String) throws {
        try runOrThrow("ip", "-n", namespace(host), "link", "add", "eth1", "type", "veth", "peer", "name", "unused")
        try runOrThrow("ip", "-n", namespace(host), "address", "add", "\(address)/24", "dev", "eth1")
        for link in ["eth1", "unused"] {
            try runOrThrow("ip", "-n", namespace(host), "link", "set", link, "up")
        }
        try runOrThrow("ip", "-n", namespace(host), "route", "add", "default", "dev", "eth1")
    }

    // MARK: Faults

    /// Disconnects a host without notifying its peers, or reconnects it.
    func setLink(_ host: Int, up isUp: Bool) throws {
        try runOrThrow("ip", "link", "set", link(host), isUp ? "up" : "down")
    }

    /// Drops the given percentage of packets on every link.
    func lose(percent: Int) throws {
        try rules(["numgen random mod 100 < \(percent) drop"])
    }

    /// Drops all packets from `one` to `other`. The opposite direction keeps working.
    func cut(from one: Int, to other: Int) throws {
        try rules(["iifname \(link(one)) oifname \(link(other)) drop"])
    }

    /// Partitions the first `size` hosts from the others.
    func split(first size: Int) throws {
        try rules(
            (0..<size).flatMap { one in
                (size..<count).flatMap { other in
                    [
                        "iifname \(link(one)) oifname \(link(other)) drop", "iifname \(link(other)) oifname \(link(one)) drop",
                    ]
                }
            }
        )
    }

    func heal() {
        Self.run("nft", "delete", "table", "bridge", table)
    }

    private func rules(_ rules: [String]) throws {
        heal()
        try runOrThrow("nft", "add", "table", "bridge", table)
        try runOrThrow("nft", "add", "chain", "bridge", table, "forwarding", "{ type filter hook forward priority 0; }")
        for rule in rules {
            try runOrThrow("nft", "add", "rule", "bridge", table, "forwarding", rule)
        }
    }

    // MARK: Commands

    private func runOrThrow(_ command: String...) throws {
        if !Self.run(command) {
            throw Failure(command: command.joined(separator: " "))
        }
    }

    @discardableResult private static func run(_ command: String...) -> Bool {
        run(command)
    }

    private static func run(_ command: [String]) -> Bool {
        let process = Process()
        process.executableURL = URL(fileURLWithPath: "/usr/bin/env")
        process.arguments = command
        process.standardOutput = FileHandle.nullDevice
        process.standardError = FileHandle.nullDevice
        guard (try? process.runSerialized()) != nil else { return false }
        process.waitUntilExit()
        return process.terminationStatus == 0
    }
}
