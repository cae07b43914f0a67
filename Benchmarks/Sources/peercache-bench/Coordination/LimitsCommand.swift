import ArgumentParser
import NIOCore
import PeerCache
import PeerCacheCoordination

/// Measures the throughput and latency of a rate limiter's `take`.
struct LimitsCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "limits",
        abstract: "Measures a rate limiter's take, compared with Redis INCR.",
        discussion: """
            Runs three processes on loopback. The calling process has weight 0, so every take is a request to one of the other two. \
            The limit is never reached, so each take is also stored and replicated. The baseline is INCR on one Redis without a replica.
            """
    )

    @Flag(help: "Print each result as one line of JSON.") var json = false
    @Option(help: "Rounds per system. Results are medians.") var rounds = 5
    @Option(help: "Seconds per measurement in each round.") var seconds = 1.0
    @Option(help: "Concurrent callers, separated by commas.") var callers = "1,50"
    @Option(help: "Keys.") var keys = 10_000
    @Flag(help: "Skip the comparison with Redis.") var noPeers = false

    func validate() throws {
        guard rounds >= 1, seconds > 0, keys >= 1 else {
            throw ValidationError("--rounds, --seconds and --keys must be positive")
        }
        _ = try positiveNumbers(callers, "--callers")
    }

    static func limiter(of peer: CachePeer) -> RateLimiter<String> {
        peer.rateLimiter("bench", key: String.self, limit: .max, per: .hours(1))
    }

    func run() async throws {
        Machine.write(peers: noPeers ? [:] : BaselineProgram.versions, asJSON: json)
        let redis = try noPeers ? nil : RedisRun(keys: keys, valueBytes: 8)
        defer { redis?.stop() }
        let cluster = try RpcCluster(others: 2, loops: 1, kind: .limits, weight: 0)
        let limiter = Self.limiter(of: cluster.own.peer)
        var measurements = Measurements()
        do {
            try await cluster.fill(keys: keys, value: ByteBuffer())
            let load = cluster.load(value: ByteBuffer(), seconds: seconds)
            for round in 1...rounds {
                Report.progress("limits: round \(round) of \(rounds)")
                for callers in try positiveNumbers(callers, "--callers") {
                    let baseline = try redis?.run(["-t", "incr"], clients: callers, seconds: seconds)
                    let own = try await load.repeated(callers: callers, round: round) { keys in
                        let decision = await limiter.take(keys.next())
                        guard decision.isAllowed, !decision.isLocal else {
                            throw ValidationError("a take did not reach the key's owner")
                        }
                    }
                    let baselines = baseline.map { [BaselineResult(name: "redis INCR", load: $0)] } ?? []
                    measurements.add("limits.take.\(callers)", own.result, against: baselines)
                }
            }
        } catch {
            await cluster.stop()
            throw error
        }
        await cluster.stop()
        Report.write(measurements, asJSON: json)
    }
}
