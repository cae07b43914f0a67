import ArgumentParser
import NIOCore
import NIOPosix
import PeerCache
import PeerCacheRedis

/// Compares PeerCache's Redis port with a Redis server by running the same redis-benchmark commands against both.
struct RedisCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "redis",
        abstract: "Measures the Redis port of a single peer and of one peer in a three-peer cluster, compared with Redis.",
        discussion: """
            redis-benchmark sends the same load to both systems, from 50 clients with one connection each. The answering metric is the \
            CPU time per command, summed over all servers.
            """
    )

    @Flag(help: "Print each result as one line of JSON.") var json = false
    @Option(help: "Rounds per system. Results are medians.") var rounds = 5
    @Option(help: "Seconds per measurement in each round.") var seconds = 1.0
    @Option(help: "Numbers of peers, separated by commas.") var peers = "1,3"
    @Option(help: "Clients.") var clients = 50
    @Option(help: "Value size in bytes.") var valueBytes = 100
    @Option(help: "Keys.") var keys = 10_000
    @Option(help: "Event loops per peer.") var loops = 1
    @Option(help: "Only the commands whose name contains this.") var only = ""
    @Flag(help: "Only GET, SET and pipelined GET, which the results page shows.") var basic = false

    static let basicCommands = ["GET", "SET", "GET pipelined"]

    /// The name of each command in the results, and its redis-benchmark arguments.
    private static let commands: [(name: String, arguments: [String])] = [
        ("GET", ["-t", "get"]), ("SET", ["-t", "set"]), ("INCR", ["-t", "incr"]), ("MSET", ["-t", "mset"]),
        ("EVAL", ["EVAL", "return redis.call('INCR', KEYS[1])", "1", "c:__rand_int__"]),
        ("GET pipelined", ["-t", "get", "-P", "16"]), ("SET pipelined", ["-t", "set", "-P", "16"]),
    ]

    func validate() throws {
        guard rounds >= 1, seconds > 0, clients >= 1, keys >= 1, valueBytes >= 0, loops >= 1 else {
            throw ValidationError(
                "--rounds, --seconds, --clients, --keys and --loops must be positive, and --value-bytes must not be negative"
            )
        }
        _ = try positiveNumbers(peers, "--peers")
    }

    private func isChosen(_ name: String) -> Bool {
        guard only.isEmpty || name.contains(only) else { return false }
        return !basic || Self.basicCommands.contains(name)
    }

    func run() async throws {
        Machine.write(peers: BaselineProgram.versions, asJSON: json)
        guard let redis = try RedisRun(keys: keys, valueBytes: valueBytes) else { return }
        defer { redis.stop() }
        var measurements = Measurements()
        for count in try positiveNumbers(peers, "--peers") {
            var settings = BenchPeer.Settings.rpc(.fast)
            settings.secret = BenchPeer.randomSecret()
            let children = try RpcCluster.children(count, loops: loops, .redis, &settings)
            defer {
                for child in children {
                    child.stop()
                }
            }
            let ports = try children.map { child in PeerPort(port: try child.readResponse(Int.self), process: child) }
            try await Task.sleep(for: .seconds(2))  // Allow time for the peers to agree on the placement.
            let own = try RedisRun(ports, keys: keys, valueBytes: valueBytes)
            for round in 1...rounds {
                Report.progress("redis, \(count) peers: round \(round) of \(rounds)")
                for (name, arguments) in Self.commands where isChosen(name) {
                    let result = try own.run(arguments, clients: clients, seconds: seconds)
                    let baseline = try redis.run(arguments, clients: clients, seconds: seconds)
                    measurements.add("redis.\(count).\(name)", result, against: [BaselineResult(name: "redis", load: baseline)])
                }
            }
        }
        Report.write(measurements, asJSON: json)
    }
}

/// The Redis port of a peer that runs in a child process.
private struct PeerPort: ListeningProcess {
    let port: Int
    let process: ChildProcess
    var processIdentifier: Int32 { process.processIdentifier }

    func stop() {
        process.stop()
    }
}
