import ArgumentParser
import NIOCore
import NIOPosix
import PeerCache

/// Measures how calls that never leave the process scale with threads.
struct OwnedCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "owned",
        abstract: "Measures gets and sets of keys that the calling peer owns, with two threads compared with one.",
        discussion: """
            A single peer owns all keys. Its cache has 100-byte values and the default options, except that the near cache is off. One \
            or two tasks call the public API with uniformly random keys. `scaling2` is the throughput of two tasks divided by that of \
            one. It is compared with two tasks that each have their own peer, which is the most that the machine allows.
            """
    )

    private typealias ByteCache = Cache<String, ByteBuffer>

    private static let valueBytes = 100
    /// A task yields after this many calls, so that the peer's own tasks can run.
    private static let batchSize = 1024

    @Flag(help: "Print each result as one line of JSON.") var json = false
    @Option(help: "Number of rounds. Results are medians.") var rounds = 5
    @Option(help: "Seconds per measurement in each round.") var seconds = 0.4
    @Option(help: "Keys.") var keys = 10_000

    func validate() throws {
        guard rounds >= 1, seconds > 0, keys >= 1 else {
            throw ValidationError("--rounds, --seconds and --keys must be positive")
        }
    }

    func run() async throws {
        Machine.write(asJSON: json)
        let settings = BenchPeer.Settings(options: .reloadable(nearFor: .zero))
        let peers = try (0..<2).map { _ in try BenchPeer(settings, on: MultiThreadedEventLoopGroup.singleton) }
        try await withThrowingTaskGroup(of: Void.self) { group in
            for member in peers {
                group.addTask { try await member.peer.run() }
                try await waitUntil("the peer is ready") { member.peer.readiness.isReady }
                try await member.cache.fill(makeKeys(), makeValue())
            }
            Report.write(try await measure(peers[0].cache, separate: peers[1].cache), asJSON: json)
            group.cancelAll()
        }
    }

    private func measure(_ cache: ByteCache, separate: ByteCache) async throws -> Measurements {
        var measurements = Measurements()
        for round in 1...rounds {
            Report.progress("owned: round \(round) of \(rounds)")
            for operation in [RpcLoad.Operation.get, .set] {
                let one = try await throughput(of: operation, on: [cache])
                let two = try await throughput(of: operation, on: [cache, cache])
                let unshared = try await throughput(of: operation, on: [cache, separate])
                measurements.add("owned.\(operation).threads1", one, "1/s")
                measurements.add("owned.\(operation).threads2", two, "1/s")
                measurements.add("owned.\(operation).scaling2", two / one, "x", peer: ("separate peers", unshared / one))
            }
        }
        return measurements
    }

    /// Runs one task for each cache, and returns their total number of calls per second.
    private func throughput(of operation: RpcLoad.Operation, on caches: [ByteCache]) async throws -> Double {
        // Each task has its own keys and value, so that the tasks share no reference counts of the benchmark's.
        let pickers = caches.indices.map { KeyPicker(keys: makeKeys(), seed: UInt64($0 + 1)) }
        let start = ContinuousClock.now
        let calls = try await withThrowingTaskGroup(of: Int.self) { group in
            for (cache, picker) in zip(caches, pickers) {
                group.addTask { try await call(operation, on: cache, picker, until: start + .seconds(seconds)) }
            }
            var total = 0
            for try await calls in group {
                total += calls
            }
            return total
        }
        return Double(calls) / (start.duration(to: .now) / .seconds(1))
    }

    private func call(
        _ operation: RpcLoad.Operation,
        on cache: ByteCache,
        _ picker: KeyPicker,
        until end: ContinuousClock.Instant
    ) async throws -> Int {
        let value = makeValue()
        var picker = picker
        var calls = 0
        repeat {
            for _ in 0..<Self.batchSize {
                if case .set = operation {
                    try await cache.set(picker.next(), value)
                } else if try await cache.get(picker.next()) == nil {
                    throw ValidationError("a preloaded key was not found; use fewer --keys")
                }
            }
            calls += Self.batchSize
            await Task.yield()
        } while .now < end
        return calls
    }

    private func makeKeys() -> [String] {
        (0..<keys).map(Workload.key)
    }

    private func makeValue() -> ByteBuffer {
        ByteBuffer(bytes: Workload.value(bytes: Self.valueBytes))
    }
}
