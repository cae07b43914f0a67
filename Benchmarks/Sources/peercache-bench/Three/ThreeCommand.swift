import ArgumentParser
import NIOCore
import NIOPosix
import PeerCache

/// Compares a cluster of three peer processes with a Redis Cluster of three masters.
struct ThreeCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "three",
        abstract: "Measures three processes that share the keys, compared with a three-master Redis Cluster on the same cores.",
        discussion: """
            observer: all callers run in a fourth process that stores nothing, like redis-benchmark --cluster (one thread per master, \
            one connection per client, no pipelining).

            embedded: each of the three processes runs a third of the callers, as an application would, so a third of the keys are \
            local.

            Both systems store one copy of each key. Callers are tasks on Swift's global executor and choose keys uniformly. remove and \
            DEL mostly find keys that have already been removed.
            """
    )

    enum Drivers: String {
        case observer
        case embedded
    }

    @Flag(help: "Print each result as one line of JSON.") var json = false
    @Option(help: "Rounds per system. Results are medians.") var rounds = 5
    @Option(help: "Seconds per measurement in each round.") var seconds = 1.0
    @Option(help: "Total concurrent callers, separated by commas.") var callers = "50,200"
    @Option(help: "Value size in bytes.") var valueBytes = 100
    @Option(help: "Keys.") var keys = 10_000
    @Option(help: "Operations, separated by commas.") var operations = "get,set,remove"
    @Option(help: "Where callers run: observer, embedded, or both.") var drivers = "observer,embedded"
    @Option(help: "Event loops per process.") var loops = 1
    @Flag(help: "Skip the comparison with Redis.") var noPeers = false

    func validate() throws {
        guard rounds >= 1, seconds > 0, loops >= 1, keys >= 1, valueBytes >= 0 else {
            throw ValidationError("--rounds, --seconds, --loops and --keys must be positive, and --value-bytes must not be negative")
        }
        _ = try (positiveNumbers(callers, "--callers"), chosenOperations, chosenDrivers)
    }

    private var chosenOperations: [RpcLoad.Operation] {
        get throws { try list(operations, "--operations", RpcLoad.Operation.init) }
    }

    private var chosenDrivers: [Drivers] { get throws { try list(drivers, "--drivers", Drivers.init) } }

    func run() async throws {
        Machine.write(peers: noPeers ? [:] : BaselineProgram.versions, asJSON: json)
        let redis = try noPeers ? nil : RedisRun(keys: keys, valueBytes: valueBytes, masters: 3)
        defer { redis?.stop() }
        var settings = BenchPeer.Settings.rpc(.fast)
        settings.secret = BenchPeer.randomSecret()
        let children = try RpcCluster.children(3, loops: loops, .fast, &settings)
        defer {
            for child in children {
                child.stop()
            }
        }
        settings.role = .observer
        let group = MultiThreadedEventLoopGroup(numberOfThreads: loops)
        let observer = try BenchPeer(settings, on: group)
        let running = Task { try await observer.peer.run() }
        var measurements = Measurements()
        do {
            try await waitUntil("the three processes become one cluster", seconds: 10) {
                observer.peer.readiness.isReady && observer.peer.snapshot().memberCount == 3
            }
            try await Task.sleep(for: .milliseconds(1_000))  // Allow time for the peers to agree on the placement.
            try await measure(observer, children, redis, into: &measurements)
        } catch {
            running.cancel()
            throw error
        }
        running.cancel()
        _ = try? await running.value
        Report.write(measurements, asJSON: json)
    }

    private func measure(
        _ observer: BenchPeer,
        _ children: [ChildProcess],
        _ redis: RedisRun?,
        into measurements: inout Measurements
    ) async throws {
        var order = RpcLoadRequest(operation: .get, callers: 0, seconds: seconds, round: 0, keys: keys, valueBytes: valueBytes)
        let load = order.load(observer)
        try await load.fill()
        for round in 1...rounds {
            for callers in try positiveNumbers(callers, "--callers") {
                Report.progress("three, \(callers) callers: round \(round) of \(rounds)")
                for operation in try chosenOperations {
                    let baseline = try [redis?.result(operation, callers: callers, seconds: seconds)].compactMap { $0 }
                    order.operation = operation
                    order.round = round
                    for drivers in try chosenDrivers {
                        let own =
                            switch drivers {
                            case .observer:
                                try await load.run(operation, callers: callers, round: round)
                            case .embedded:
                                try embedded(order, callers: callers, children)
                            }
                        measurements.add("three.\(operation).\(callers).\(drivers)", own, against: baseline)
                        if operation == .remove {
                            try await load.fill()
                        }
                    }
                }
            }
        }
    }

    /// Runs the load in all child processes at once, each with its share of the callers.
    private func embedded(_ order: RpcLoadRequest, callers: Int, _ children: [ChildProcess]) throws -> LoadResult {
        for (number, child) in children.enumerated() {
            var order = order
            order.callers = max(1, (callers + number) / children.count)
            order.round += 1000 * number  // Give each process a different key sequence.
            try child.send(Report.encoded(order))
        }
        var all: TimedLatencies?
        for child in children {
            let latencies = try child.readResponse(TimedLatencies.self)
            if all == nil {
                all = latencies
            } else {
                all?.add(latencies)
            }
        }
        guard let all else {
            throw ValidationError("no process responded")
        }
        return all.result
    }
}
