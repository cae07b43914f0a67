import ArgumentParser
import Foundation

/// Runs redis-benchmark. It can start its own Redis or Valkey servers, either a single server or a cluster of several masters. It can also
/// use the Redis ports of running PeerCache peers.
final class RedisRun: Baseline {
    /// The system to run. Its raw value is the prefix of its executables' names.
    enum System: String {
        case redis
        case valkey
    }

    private let system: System
    private let servers: [any ListeningProcess]
    private let isCluster: Bool
    private let keys: Int
    private let valueBytes: Int
    /// The last measured throughput for each command and client count, in requests per second. redis-benchmark takes a number of requests
    /// rather than a duration. The throughput is used to estimate how many requests the next run needs.
    private var lastThroughput: [String: Double] = [:]

    /// Starts and fills the servers. Returns nil if the system is not installed.
    init?(_ system: System = .redis, keys: Int, valueBytes: Int, masters: Int = 1) throws {
        guard ChildProcess.output(of: "\(system)-server", ["--version"]) != nil,
            ChildProcess.output(of: "\(system)-benchmark", ["--version"]) != nil
        else {
            Report.progress("\(system)-server and \(system)-benchmark are not installed; skipping the comparison")
            return nil
        }
        self.system = system
        self.keys = keys
        self.valueBytes = valueBytes
        isCluster = masters > 1
        let cluster = isCluster ? "--cluster-enabled yes --cluster-port OTHER" : ""
        servers = try (0..<masters).map { _ in try ServerProcess.redis(cluster, system: system) }
        if isCluster {
            try join()
        }
        try fill()
    }

    /// Uses servers that are already running, and fills them with keys. They must speak the Redis protocol. redis-benchmark connects only
    /// to the first server, but the reported CPU time covers all servers.
    init(_ servers: [any ListeningProcess], keys: Int, valueBytes: Int) throws {
        system = .redis
        isCluster = false
        self.servers = servers
        self.keys = keys
        self.valueBytes = valueBytes
        try fill()
    }

    private func join() throws {
        let addresses = servers.map { "127.0.0.1:\($0.port)" }
        guard ChildProcess.output(of: "\(system)-cli", ["--cluster", "create"] + addresses + ["--cluster-yes"]) != nil else {
            throw ValidationError("\(system)-cli --cluster create failed")
        }
        for server in servers {
            for attempt in 0... {
                let info = ChildProcess.output(of: "\(system)-cli", ["-p", "\(server.port)", "cluster", "info"]) ?? ""
                if info.contains("cluster_state:ok") {
                    break
                }
                guard attempt < 200 else {
                    throw ValidationError("the cluster of \(system)-server did not become ready")
                }
                Thread.sleep(forTimeInterval: 0.05)
            }
        }
    }

    /// Fills the servers by setting random keys. It sends ten requests per key, which leaves about 1 key in 20,000 unset.
    private func fill() throws {
        _ = try benchmark(["-t", "set", "-P", "16"], clients: 10, requests: keys * 10)
    }

    func name(of operation: RpcLoad.Operation, callers: Int) -> String? {
        let system = isCluster ? "\(system) cluster" : "\(system)"
        switch operation {
        case .get:
            return "\(system) GET"
        case .set:
            return "\(system) SET"
        case .remove:
            return "\(system) DEL"
        }
    }

    func run(_ operation: RpcLoad.Operation, callers: Int, seconds: Double) throws -> LoadResult {
        switch operation {
        case .get:
            return try run(["-t", "get"], clients: callers, seconds: seconds)
        case .set:
            return try run(["-t", "set"], clients: callers, seconds: seconds)
        case .remove:
            let result = try run(["DEL", isCluster ? "key:{tag}:__rand_int__" : Self.randomKey], clients: callers, seconds: seconds)
            try fill()
            return result
        }
    }

    static let randomKey = "key:__rand_int__"

    /// Runs a built-in redis-benchmark test or a custom command for approximately `seconds`. This blocks the calling thread.
    func run(_ command: [String], clients: Int, seconds: Double) throws -> LoadResult {
        let line = "\(command) \(clients)"
        let first = max(clients, min(clients == 1 ? 2_000 : 20_000, (64 << 20) / max(1, valueBytes)))
        let rate = try lastThroughput[line] ?? benchmark(command, clients: clients, requests: first).throughput
        let result = try benchmark(command, clients: clients, requests: max(clients, Int(rate * seconds)))
        lastThroughput[line] = result.throughput
        return result
    }

    /// Starts a process that reads random keys until it is killed.
    func startBackgroundGets(clients: Int) throws -> ChildProcess {
        try ChildProcess(
            "\(system)-benchmark",
            ["-p", "\(servers[0].port)", "-t", "get", "-r", "\(keys)", "-c", "\(clients)", "-n", "1000000000", "--csv"]
        )
    }

    /// Sets a key outside the range that redis-benchmark uses.
    func set(_ key: String, bytes: Int) throws {
        let value = String(repeating: "x", count: bytes)
        guard ChildProcess.output(of: "\(system)-cli", ["-p", "\(servers[0].port)", "SET", key, value]) != nil else {
            throw ValidationError("\(system)-cli SET failed")
        }
    }

    func stop() {
        for server in servers {
            server.stop()
        }
    }

    private func benchmark(_ command: [String], clients: Int, requests: Int) throws -> LoadResult {
        var arguments = [
            "-p", "\(servers[0].port)", "-d", "\(valueBytes)", "-r", "\(keys)", "-c", "\(clients)", "-n", "\(requests)", "--csv",
        ]
        if isCluster {
            arguments.append("--cluster")
        }
        let processes = servers.map(\.processIdentifier)
        let before = try Clock.processNanoseconds(of: processes)
        guard let csv = ChildProcess.output(of: "\(system)-benchmark", arguments + command), let result = Self.result(csv, requests) else {
            throw ValidationError("\(system)-benchmark failed, or did not print the columns rps, p50, p95 and p99")
        }
        return try result.withServerCPUTime(by: processes, since: before)
    }

    /// Parses the last line of the CSV output. Columns are looked up by name in the header, and latencies are given in milliseconds.
    private static func result(_ csv: String, _ requests: Int) -> LoadResult? {
        let lines = csv.split(whereSeparator: \.isNewline).filter { $0.hasPrefix("\"") }
            .map { $0.split(separator: ",").map { $0.trimmingPrefix("\"").dropLast() } }
        // Count columns from the end, because the first column is the command, which may contain commas.
        guard let header = lines.first, let row = lines.dropFirst().last?.suffix(header.count).map(\.self), row.count == header.count else {
            return nil
        }
        func column(_ name: String) -> Double? {
            header.firstIndex { String($0) == name }.flatMap { Double(String(row[$0])) }
        }
        guard let rate = column("rps"), let p50 = column("p50_latency_ms"), let p95 = column("p95_latency_ms"),
            let p99 = column("p99_latency_ms")
        else { return nil }
        return LoadResult(
            operations: requests,
            throughput: rate,
            p50: p50 * 1000,
            p95: p95 * 1000,
            p99: p99 * 1000,
            max: column("max_latency_ms").map { $0 * 1000 }
        )
    }
}
