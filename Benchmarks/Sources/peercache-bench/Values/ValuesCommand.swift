import ArgumentParser
import Foundation
import NIOCore
import PeerCache

/// Measures gets of small and large values, compared with Redis.
struct ValuesCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "values",
        abstract: "Measures remote gets of 100 bytes to 4 MiB, and small gets during large ones, compared with Redis.",
        discussion: """
            throughput: megabytes of values per second (1 MB = 1,000,000 bytes). Neither system encrypts its traffic.

            beside: one caller gets 100-byte values while others get the largest size. For Redis, two redis-benchmark processes run at \
            once.

            PeerCache's latency ends when the whole value has arrived, while redis-benchmark's ends at the first bytes of the response. \
            For large values, compare throughput instead.
            """
    )

    @Flag(help: "Print each result as one line of JSON.") var json = false
    @Option(help: "Rounds per system. Results are medians.") var rounds = 5
    @Option(help: "Seconds per measurement in each round.") var seconds = 1.0
    @Option(help: "Value sizes in bytes, separated by commas, ascending.") var sizes = "100,1024,16384,262144,4194304"
    @Option(help: "Concurrent callers.") var callers = 8
    @Option(help: "Callers that get the largest values while one caller gets small ones.") var besides = 2
    @Flag(help: "Skip the comparison with Redis.") var noPeers = false

    func validate() throws {
        let sizes = try positiveNumbers(sizes, "--sizes")
        guard rounds >= 1, seconds > 0, 1...64 ~= callers, 1...64 ~= besides, sizes == sizes.sorted(), sizes.last ?? .max <= 8 << 20 else {
            throw ValidationError(
                "--rounds and --seconds must be positive, --callers and --besides in 1...64, and --sizes ascending up to 8388608"
            )
        }
    }

    /// The maximum number of keys. Larger values use fewer keys, so that they total about 64 MiB.
    private static let keysMax = 1000

    private static func keys(_ size: Int) -> Int {
        max(8, min(keysMax, (64 << 20) / size))
    }

    private static let small = 100

    func run() async throws {
        Machine.write(peers: noPeers ? [:] : BaselineProgram.versions, asJSON: json)
        let sizes = try positiveNumbers(sizes, "--sizes")
        var servers: [Int: RedisRun] = [:]
        defer {
            for server in servers.values {
                server.stop()
            }
        }
        if !noPeers {
            for size in sizes {
                servers[size] = try RedisRun(keys: Self.keys(size), valueBytes: size)
            }
        }
        let cluster = try RpcCluster(loops: 1, isSecured: false, memoryMegabytes: 2048)
        var measurements = Measurements()
        do {
            try await cluster.fill(keys: Self.keysMax + 100, value: ByteBuffer())
            for round in 1...rounds {
                Report.progress("values: round \(round) of \(rounds)")
                for size in sizes {
                    try await measure(size, round, cluster, servers[size], into: &measurements)
                }
                if let largest = sizes.last {
                    try await measureUnderLoad(largest, round, cluster, servers[largest], into: &measurements)
                }
            }
        } catch {
            await cluster.stop()
            throw error
        }
        await cluster.stop()
        Report.write(measurements, asJSON: json)
    }

    /// Stores values of `size` bytes under the given keys and returns a load generator for them.
    private func load(_ cluster: RpcCluster, _ keys: some Sequence<String>, _ size: Int) async throws -> RpcLoad {
        let load = RpcLoad(
            cache: cluster.cache,
            keys: Array(keys),
            eventLoops: cluster.eventLoops,
            value: ByteBuffer(repeating: 0x78, count: size),
            seconds: seconds
        )
        try await load.fill()
        return load
    }

    private func measure(
        _ size: Int,
        _ round: Int,
        _ cluster: RpcCluster,
        _ redis: RedisRun?,
        into measurements: inout Measurements
    ) async throws {
        let baseline = try [redis?.result(.get, callers: callers, seconds: seconds)].compactMap { $0 }
        let own = try await load(cluster, cluster.keys.prefix(Self.keys(size)), size).run(.get, callers: callers, round: round)
        let name = "values.get.\(size)"
        let megabytes = Double(size) / 1_000_000
        measurements.add("\(name).throughput", own.throughput * megabytes, "MB/s", against: baseline) { $0.throughput * megabytes }
        measurements.add("\(name).p50", own.p50, "µs", against: baseline, \.p50)
        measurements.add("\(name).p99", own.p99, "µs", against: baseline, \.p99)
    }

    private func measureUnderLoad(
        _ size: Int,
        _ round: Int,
        _ cluster: RpcCluster,
        _ redis: RedisRun?,
        into measurements: inout Measurements
    ) async throws {
        let baseline = try redis.map { BaselineResult(name: "redis GET", load: try measureRedisUnderLoad($0)) }
        let large = try await load(cluster, cluster.keys.prefix(Self.keys(size)), size)
        let smallLoad = try await load(cluster, cluster.keys.suffix(100), Self.small)
        async let backgroundLoad = large.run(.get, callers: besides, round: round)
        let own = try await smallLoad.run(.get, callers: 1, round: round)
        _ = try await backgroundLoad
        measurements.add("values.beside.\(size).p50", own.p50, "µs", against: baseline.map { [$0] } ?? [], \.p50)
        measurements.add("values.beside.\(size).p99", own.p99, "µs", against: baseline.map { [$0] } ?? [], \.p99)
    }

    private func measureRedisUnderLoad(_ redis: RedisRun) throws -> LoadResult {
        try redis.set("small", bytes: Self.small)
        let backgroundLoad = try redis.startBackgroundGets(clients: besides)
        defer { backgroundLoad.kill() }
        let result = try redis.run(["GET", "small"], clients: 1, seconds: seconds)
        guard backgroundLoad.isRunning else {
            throw ValidationError("the redis-benchmark that gets large values exited too early")
        }
        return result
    }
}
