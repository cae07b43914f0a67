import ArgumentParser
import CBenchSystem
import Foundation
import NIOCore
import NIOPosix
import PeerCache
import PeerCacheBenchSupport

/// Measures how read performance, idle overhead and placement time change with the size of the cluster.
struct SizeCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "size",
        abstract: "Measures gets in in-process clusters of 1 to 16 peers, idle resource usage, and placement for up to 1,000 members.",
        discussion: """
            get: callers are spread across all peers and choose keys uniformly.

            idle: the usage of one peer in the largest cluster when there are no calls. CPU is a percentage of one core, measured with \
            each peer in its own process. Bytes sent exclude TCP and IP headers (TCP_INFO).

            placement: milliseconds to compute the placement with two copies.

            To measure gossip with up to 1,000 members, use the gossip command.
            """
    )

    @Flag(help: "Print each result as one line of JSON.") var json = false
    @Option(help: "Number of rounds. Results are medians.") var rounds = 5
    @Option(help: "Seconds per measurement in each round.") var seconds = 1.0
    @Option(help: "Cluster sizes, separated by commas.") var peers = "1,3,8,16"
    @Option(help: "Member counts for the placement measurement, separated by commas.") var placed = "3,16,128,1000"
    @Option(help: "Concurrent callers.") var callers = 50
    @Option(help: "Keys.") var keys = 10_000
    @Option(help: "Duration of the idle measurement in seconds.") var idleSeconds = 10.0

    func validate() throws {
        guard rounds >= 1, seconds > 0, callers >= 1, keys >= 1, idleSeconds > 0 else {
            throw ValidationError("all numbers must be positive")
        }
        guard try positiveNumbers(peers, "--peers").max() ?? 0 <= 64 else {
            throw ValidationError("--peers must be at most 64")
        }
        guard try positiveNumbers(placed, "--placed").max() ?? 0 <= 65_535 else {
            throw ValidationError("--placed must be at most 65535")
        }
    }

    func run() async throws {
        Machine.write(asJSON: json)
        var measurements = Measurements()
        let sizes = try positiveNumbers(peers, "--peers")
        for count in sizes {
            Report.progress("size: \(count) peers")
            var settings = BenchPeer.Settings()
            settings.secret = BenchPeer.randomSecret()
            settings.memoryMegabytes = 64
            let cluster = try await LocalCluster(peers: count, loops: 1, settings)
            do {
                try await gets(count, cluster, into: &measurements)
                if count == sizes.max() {
                    try await sent(count, into: &measurements)
                }
            } catch {
                await cluster.stop()
                throw error
            }
            await cluster.stop()
        }
        if let count = sizes.max() {
            try await idle(count, into: &measurements)
        }
        for count in try positiveNumbers(placed, "--placed") {
            try PlacementSubject.build(members: count, copies: 2, seed: 0)  // Warm up, because the first run touches new memory.
            for round in 1...rounds {
                let begin = Clock.nanoseconds
                try PlacementSubject.build(members: count, copies: 2, seed: UInt64(round))
                measurements.add("size.placement.\(count)", Double(Clock.nanoseconds - begin) / 1e6, "ms")
            }
        }
        Report.write(measurements, asJSON: json)
    }

    private func gets(_ count: Int, _ cluster: LocalCluster, into measurements: inout Measurements) async throws {
        let sequence = (0..<UInt32(keys)).shuffled()
        let load = MixedLoad(
            caches: cluster.peers.map(\.cache),
            keys: (0..<keys).map(Workload.key),
            sequence: sequence,
            readRatio: 1,
            value: ByteBuffer(repeating: 0x78, count: 100),
            seed: 1
        )
        try await load.caches[0].fill(load.keys, load.value)
        for _ in 0..<rounds {
            let result = await load.run(callers: callers, seconds: seconds, printsProgress: false)
            guard let gets = result.gets, result.absent == 0, result.failed == 0 else {
                throw ValidationError("\(result.absent) keys had no value, \(result.failed) gets failed: \(result.failure ?? "")")
            }
            measurements.add("size.\(count).get.throughput", gets.throughput, "1/s")
            measurements.add("size.\(count).get.p99", gets.p99, "µs")
        }
    }

    private func sent(_ count: Int, into measurements: inout Measurements) async throws {
        try await Task.sleep(for: .seconds(1))
        let begin = Clock.nanoseconds
        let before = peercache_bench_bytes_sent()
        try await Task.sleep(for: .seconds(idleSeconds))
        let seconds = Double(Clock.nanoseconds - begin) / 1e9
        measurements.add("size.\(count).idle.sent", Double(peercache_bench_bytes_sent() - before) / seconds / Double(count), "B/s")
    }

    /// Measures the CPU use of idle peers. Each runs in its own process, because peers in one process would share wakeups.
    private func idle(_ count: Int, into measurements: inout Measurements) async throws {
        Report.progress("size: \(count) idle processes")
        var settings = BenchPeer.Settings()
        settings.secret = BenchPeer.randomSecret()
        settings.memoryMegabytes = 64
        let children = try RpcCluster.children(count, loops: 1, .fast, &settings)
        defer {
            for child in children {
                child.stop()
            }
        }
        try await Task.sleep(for: .seconds(5))  // Allow time for the cluster to form.
        let begin = Clock.nanoseconds
        let before = try cpuNanoseconds(children)
        try await Task.sleep(for: .seconds(idleSeconds))
        let elapsed = Double(Clock.nanoseconds - begin)
        measurements.add("size.\(count).idle.cpu", 100 * Double(try cpuNanoseconds(children) - before) / elapsed / Double(count), "%")
    }

    private func cpuNanoseconds(_ children: [ChildProcess]) throws -> UInt64 {
        try Clock.processNanoseconds(of: children.map(\.processIdentifier))
    }
}
