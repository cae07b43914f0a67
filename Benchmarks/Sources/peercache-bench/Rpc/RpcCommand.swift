import ArgumentParser
import NIOCore

/// Measures gets, sets and removals of keys that another peer owns, compared with other systems.
struct RpcCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "rpc",
        abstract: "Operations on keys that another process owns, next to Redis, Valkey, memcached and groupcache, all on loopback.",
        discussion: """
            One process calls, others own the keys: two, or with --others 1 one, as a single server. Callers run \
            on Swift's global executor, as tasks do by default, and on the event loops of the peer's group, where a call changes no thread. \
            redis-benchmark and valkey-benchmark use the same number of clients, one connection each, no pipelining; their latencies are \
            multiples of 8 µs. memcached is called by as many goroutines with a connection each; groupcache (gets only) by as many goroutines \
            of a peer that keeps nothing itself, with as many idle connections as it wants. floor, beside gets of one caller: two processes \
            in C that do nothing but send 100 bytes to and fro, where another thread waits than reads, as in a peer.
            answering: processor time of the processes that own the keys, for each operation; of all figures it depends least on what else \
            runs. With one caller the others show the scheduler: compare them with --pin, which binds all processes of all sides to the same \
            cores.
            """)

    enum Security: String, CaseIterable, ExpressibleByArgument { case sharedSecret, insecure }

    @Flag(help: "Print one JSON object per figure and line.") var json = false
    @Option(help: "Turns of ours and theirs; the figures are medians.") var rounds = 5
    @Option(help: "Seconds per operation, executor and number of callers.") var seconds = 2.0
    @Option(help: "Concurrent callers, separated by commas.") var callers = "1,50"
    @Option(help: "Bytes of a value.") var valueBytes = 100
    @Option(help: "Keys, none of them owned by the calling process.") var keys = 10_000
    @Option(help: "Operations, separated by commas.") var operations = "get,set,remove"
    @Option(help: "Where callers run: global, eventLoop, or both separated by a comma.") var executor = "global,eventLoop"
    @Option(help: "Event loops of each process.") var loops = 1
    @Option(help: "How the processes trust each other.") var security = Security.sharedSecret
    @Option(help: "Cores for all processes of both sides, as for taskset -c.") var pin: String?
    @Option(help: "Other systems, of floor,redis,valkey,memcached,groupcache; none: alone.")
    var against = "floor,redis,valkey,memcached,groupcache"
    @Option(help: "Other processes, which share the keys.") var others = 2
    @Flag(help: "A strict cache of 3 copies, 2 read, 2 acked, with two others; SET waits for a replica (WAIT 1).") var strict = false

    func validate() throws {
        guard rounds >= 1, seconds > 0, loops >= 1, keys >= 1, others >= 1, valueBytes >= 0 else {
            throw ValidationError("--rounds, --seconds, --loops, --others and --keys must be positive, --value-bytes not negative")
        }
        _ = try (positiveNumbers(callers, "--callers"), chosenOperations, chosenExecutors, chosenRivals)
    }

    private var chosenOperations: [RpcLoad.Operation] {
        get throws { try list(operations, "--operations", RpcLoad.Operation.init) }
    }
    private var chosenExecutors: [RpcLoad.Executor] {
        get throws { try list(executor, "--executor", RpcLoad.Executor.init) }
    }

    private enum System: String { case floor, redis, valkey, memcached, groupcache }
    private var chosenRivals: [System] { get throws { against == "none" ? [] : try list(against, "--against", System.init) } }

    private func start(_ system: System) throws -> (any Rival)? {
        switch system {
        case .floor: try RpcProgram(.floor, keys: keys, valueBytes: valueBytes)
        case .redis: try RedisRun(keys: keys, valueBytes: valueBytes)
        case .valkey: try RedisRun(.valkey, keys: keys, valueBytes: valueBytes)
        case .memcached: try RpcProgram(.memcached, keys: keys, valueBytes: valueBytes)
        case .groupcache: try RpcProgram(.groupcache, keys: keys, valueBytes: valueBytes)
        }
    }

    func run() async throws {
        if let pin { try ChildProcess.pin(to: pin) }
        let rivals = try chosenRivals.compactMap(start)
        defer { for rival in rivals { rival.stop() } }
        let waiting =
            try strict && rivals.contains { $0.name(of: .set, callers: 1) == "redis SET" }
            ? RedisWait(keys: keys, valueBytes: valueBytes) : nil
        defer { waiting?.stop() }
        Machine.write(peers: rivals.isEmpty ? [:] : PeerProgram.versions, asJSON: json)

        let cluster = try RpcCluster(
            others: strict ? max(2, others) : others, loops: loops, isSecured: security == .sharedSecret, kind: strict ? .strict : .fast)
        var measurements = Measurements()
        do {
            let value = ByteBuffer(repeating: 0x78, count: valueBytes)
            try await cluster.fill(keys: keys, value: value)
            Report.progress("filled; the other peers are processes \(cluster.processIdentifiers)")
            let load = cluster.load(value: value, seconds: seconds)
            for round in 1...rounds {
                for callers in try positiveNumbers(callers, "--callers") {
                    Report.progress("rpc, \(callers) callers: round \(round) of \(rounds)")
                    try await measure(round: round, callers: callers, load, rivals, waiting, into: &measurements)
                }
            }
        } catch {
            await cluster.stop()
            throw error
        }
        await cluster.stop()
        Report.write(measurements, asJSON: json)
    }

    /// Runs one round of each operation against every system.
    private func measure(
        round: Int, callers: Int, _ load: RpcLoad, _ rivals: [any Rival], _ waiting: RedisWait?, into measurements: inout Measurements
    ) async throws {
        for operation in try chosenOperations {
            var theirs: [RivalResult] = []
            for rival in rivals {
                guard let result = try rival.result(operation, callers: callers, seconds: seconds) else { continue }
                theirs.append(result)
                // Let the other system finish its cleanup, which runs on the same cores.
                try await Task.sleep(for: .milliseconds(200))
            }
            if operation == .set, let waited = try await waiting?.run(clients: callers, seconds: seconds) {
                theirs.append(RivalResult(name: "redis SET and WAIT 1", load: waited))
            }
            for executor in try chosenExecutors {
                let ours = try await load.run(operation, callers: callers, on: executor, round: round)
                measurements.add("rpc.\(operation).\(callers).\(executor)", ours, against: theirs)
                if operation == .remove { try await load.fill() }
            }
        }
    }
}
