import ArgumentParser
import NIOCore
import NIOPosix

/// Measures gets, sets and removals of keys that another peer owns, compared with other systems.
struct RpcCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "rpc",
        abstract: "Measures operations on remote keys over loopback, compared with Redis, Valkey, memcached and groupcache.",
        discussion: """
            One process makes the calls and two others own the keys. With --others 1, one process owns them all, like a single server. \
            Callers run either on Swift's global executor, as tasks do by default, or on the peer's event loops, where a call needs no \
            thread switch.

            redis-benchmark and valkey-benchmark use the same number of clients, with one connection each and no pipelining. Their \
            latencies are multiples of 8 µs. memcached is called by the same number of goroutines, with one connection each. groupcache \
            (gets only) is called by the same number of goroutines in a peer that caches nothing itself and has no limit on idle \
            connections.

            floor is a lower bound for gets with one caller: two C processes that only exchange 100 bytes. As in a peer, one thread \
            waits while another reads.

            answering is the CPU time per operation of the processes that own the keys. It is the metric least affected by other load. \
            With one caller, the other metrics mostly reflect the scheduler, so compare them with --pin, which binds the processes of \
            all systems to the same cores.
            """
    )

    enum Security: String, CaseIterable, ExpressibleByArgument {
        case sharedSecret
        case insecure
    }

    @Flag(help: "Print each result as one line of JSON.") var json = false
    @Option(help: "Rounds per system. Results are medians.") var rounds = 5
    @Option(help: "Seconds per operation, executor and number of callers.") var seconds = 2.0
    @Option(help: "Concurrent callers, separated by commas.") var callers = "1,50"
    @Option(help: "Value size in bytes.") var valueBytes = 100
    @Option(help: "Number of keys. The calling process owns none of them.") var keys = 10_000
    @Option(help: "Operations, separated by commas.") var operations = "get,set,remove"
    @Option(help: "Where callers run: global, eventLoop, or both separated by a comma.") var executor = "global,eventLoop"
    @Option(help: "Event loops per process.") var loops = 1
    @Flag(help: "Install NIO's event loops as the global executor of the calling process.") var nioExecutor = false
    @Option(help: "Security mode between the processes.") var security = Security.sharedSecret
    @Option(help: "Cores to pin all processes to, in the format of taskset -c.") var pin: String?
    @Option(help: "Systems to compare with: any of floor,redis,valkey,memcached,groupcache, or none.")
    var against = "floor,redis,valkey,memcached,groupcache"
    @Option(help: "Number of other processes that own the keys.") var others = 2
    @Flag(help: "Use a strict cache (3 copies, quorums of 2) with two other processes. Redis SET is followed by WAIT 1.")
    var strict = false

    func validate() throws {
        guard rounds >= 1, seconds > 0, loops >= 1, keys >= 1, others >= 1, valueBytes >= 0 else {
            throw ValidationError(
                "--rounds, --seconds, --loops, --others and --keys must be positive, and --value-bytes must not be negative"
            )
        }
        _ = try (positiveNumbers(callers, "--callers"), chosenOperations, chosenExecutors, chosenSystems)
    }

    private var chosenOperations: [RpcLoad.Operation] {
        get throws { try list(operations, "--operations", RpcLoad.Operation.init) }
    }

    private var chosenExecutors: [RpcLoad.Executor] {
        get throws { try list(executor, "--executor", RpcLoad.Executor.init) }
    }

    private enum System: String {
        case floor
        case redis
        case valkey
        case memcached
        case groupcache
    }

    private var chosenSystems: [System] { get throws { against == "none" ? [] : try list(against, "--against", System.init) } }

    private func start(_ system: System) throws -> (any Baseline)? {
        switch system {
        case .floor:
            try RpcProgram(.floor, keys: keys, valueBytes: valueBytes)
        case .redis:
            try RedisRun(keys: keys, valueBytes: valueBytes)
        case .valkey:
            try RedisRun(.valkey, keys: keys, valueBytes: valueBytes)
        case .memcached:
            try RpcProgram(.memcached, keys: keys, valueBytes: valueBytes)
        case .groupcache:
            try RpcProgram(.groupcache, keys: keys, valueBytes: valueBytes)
        }
    }

    func run() async throws {
        if let pin {
            try ChildProcess.pin(to: pin)
        }
        let systems = try chosenSystems.compactMap(start)
        defer {
            for system in systems {
                system.stop()
            }
        }
        let waiting =
            try strict && systems.contains { $0.name(of: .set, callers: 1) == "redis SET" }
            ? RedisWait(copies: 3, keys: keys, valueBytes: valueBytes) : nil
        defer { waiting?.stop() }
        Machine.write(peers: systems.isEmpty ? [:] : BaselineProgram.versions, asJSON: json)

        let cluster = try RpcCluster(
            others: strict ? max(2, others) : others,
            loops: loops,
            group: nioExecutor ? installNIOExecutor() : nil,
            isSecured: security == .sharedSecret,
            kind: strict ? .strict : .fast
        )
        var measurements = Measurements()
        do {
            let value = ByteBuffer(repeating: 0x78, count: valueBytes)
            try await cluster.fill(keys: keys, value: value)
            Report.progress("keys preloaded; the other peers have process IDs \(cluster.processIdentifiers)")
            let load = cluster.load(value: value, seconds: seconds)
            for round in 1...rounds {
                for callers in try positiveNumbers(callers, "--callers") {
                    Report.progress("rpc, \(callers) callers: round \(round) of \(rounds)")
                    try await measure(round: round, callers: callers, load, systems, waiting, into: &measurements)
                }
            }
        } catch {
            await cluster.stop()
            throw error
        }
        await cluster.stop()
        Report.write(measurements, asJSON: json)
    }

    private func installNIOExecutor() throws -> MultiThreadedEventLoopGroup {
        NIOSingletons.groupLoopCountSuggestion = loops
        guard NIOSingletons.unsafeTryInstallSingletonPosixEventLoopGroupAsConcurrencyGlobalExecutor() else {
            throw ValidationError("--nio-executor: NIO does not support its executor hook with this version of Swift")
        }
        return .singleton
    }

    /// Runs one round of each operation against every system.
    private func measure(
        round: Int,
        callers: Int,
        _ load: RpcLoad,
        _ systems: [any Baseline],
        _ waiting: RedisWait?,
        into measurements: inout Measurements
    ) async throws {
        for operation in try chosenOperations {
            var baseline: [BaselineResult] = []
            for system in systems {
                guard let result = try system.result(operation, callers: callers, seconds: seconds) else { continue }
                baseline.append(result)
                // Let the system that was just measured finish its cleanup, because all systems share the same cores.
                try await Task.sleep(for: .milliseconds(200))
            }
            if operation == .set, let waiting {
                let waited = try await waiting.run(clients: callers, seconds: seconds)
                baseline.append(BaselineResult(name: waiting.name, load: waited))
            }
            for executor in try chosenExecutors {
                let own = try await load.run(operation, callers: callers, on: executor, round: round)
                measurements.add("rpc.\(operation).\(callers).\(executor)", own, against: baseline)
                if operation == .remove {
                    try await load.fill()
                }
            }
        }
    }
}
