import ArgumentParser
import NIOCore
import PeerCache

/// Compares PeerCache's `getMany` with Redis's `MGET`. All requested keys belong to one remote peer.
struct ManyCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "many",
        abstract: "Measures getMany for keys that one other peer owns, compared with redis-benchmark's MGET of as many keys.",
        discussion: """
            keys: keys per second across all callers. Each caller has one call in flight. PeerCache's callers share one connection, \
            while redis-benchmark opens one per caller. PeerCache reads consecutive keys from a random offset, while redis-benchmark \
            reads random keys. Neither system encrypts its traffic.
            """
    )

    @Flag(help: "Print each result as one line of JSON.") var json = false
    @Option(help: "Rounds per system. Results are medians.") var rounds = 5
    @Option(help: "Seconds per measurement in each round.") var seconds = 1.0
    @Option(help: "Keys per call, separated by commas.") var sizes = "10,100"
    @Option(help: "Concurrent callers, separated by commas.") var callers = "1,8,32"
    @Option(help: "Value size in bytes.") var valueBytes = 100
    @Option(help: "Keys.") var keys = 10_000
    @Flag(help: "Skip the comparison with Redis.") var noPeers = false

    func validate() throws {
        guard rounds >= 1, seconds > 0, valueBytes >= 0, keys >= 1, try positiveNumbers(sizes, "--sizes").max() ?? 0 <= keys else {
            throw ValidationError(
                "--rounds and --seconds must be positive, --value-bytes must not be negative, and no size may exceed --keys"
            )
        }
        _ = try positiveNumbers(callers, "--callers")
    }

    func run() async throws {
        Machine.write(peers: noPeers ? [:] : BaselineProgram.versions, asJSON: json)
        let redis = try noPeers ? nil : RedisRun(keys: keys, valueBytes: valueBytes)
        defer { redis?.stop() }
        let cluster = try RpcCluster(loops: 1, isSecured: false)
        var measurements = Measurements()
        do {
            let value = ByteBuffer(repeating: 0x78, count: valueBytes)
            try await cluster.fill(keys: keys, value: value)
            let load = cluster.load(value: value, seconds: seconds)
            for round in 1...rounds {
                Report.progress("many: round \(round) of \(rounds)")
                for size in try positiveNumbers(sizes, "--sizes") {
                    for callers in try positiveNumbers(callers, "--callers") {
                        try await measure(size, callers, round, load, redis, into: &measurements)
                    }
                }
            }
        } catch {
            await cluster.stop()
            throw error
        }
        await cluster.stop()
        Report.write(measurements, asJSON: json)
    }

    private func measure(
        _ size: Int,
        _ callers: Int,
        _ round: Int,
        _ load: RpcLoad,
        _ redis: RedisRun?,
        into measurements: inout Measurements
    ) async throws {
        let command = ["MGET"] + Array(repeating: RedisRun.randomKey, count: size)
        let baseline = try redis.map { BaselineResult(name: "redis MGET", load: try $0.run(command, clients: callers, seconds: seconds)) }
        let cache = load.cache
        let own = try await load.repeated(callers: callers, round: round) { keys in
            guard try await cache.getMany(keys.next(size)).count == size else {
                throw ValidationError("preloaded keys were not found")
            }
        }.result
        let name = "many.\(size).\(callers)"
        let baselines = baseline.map { [$0] } ?? []
        measurements.add("\(name).keys", own.throughput * Double(size), "1/s", against: baselines) { $0.throughput * Double(size) }
        measurements.add("\(name).p50", own.p50, "µs", against: baselines, \.p50)
        measurements.add("\(name).p99", own.p99, "µs", against: baselines, \.p99)
    }
}
