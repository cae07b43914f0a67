import ArgumentParser
import Foundation

/// The options shared by the commands that compare the time per operation of PeerCache and other systems.
struct ComparisonOptions: ParsableArguments {
    @Flag(help: "Print each result as one line of JSON.") var json = false
    @Option(help: "Rounds per system. Results are medians.") var rounds = 5
    @Option(help: "Seconds per measurement in each round.") var seconds = 0.5
    @Option(help: "Numbers of keys, separated by commas.") var keys = "10000,1000000"
    @Option(help: "Numbers of threads, separated by commas.") var threads = "1,2"
    @Option(help: "Zipf exponent for key popularity.") var skew = 0.99
    @Option(help: "Value size in bytes.") var valueBytes = 100
    @Option(help: "Seed of the key sequences.") var seed: UInt64 = 1
    @Flag(help: "Measure thread CPU time, which excludes waiting for a lock or a core. Use this on busy machines.")
    var cpuTime = false
    @Flag(help: "Skip the comparisons with other systems.") var noPeers = false

    func validate() throws {
        guard rounds >= 1, seconds > 0, valueBytes >= 1, skew >= 0 else {
            throw ValidationError("--rounds, --seconds and --value-bytes must be positive, and --skew must not be negative")
        }
        guard try threadCounts.max() ?? 0 <= ProcessInfo.processInfo.activeProcessorCount else {
            throw ValidationError("--threads: each thread needs a core of its own")
        }
        _ = try keyCounts
    }

    var keyCounts: [Int] { get throws { try positive(keys, "--keys") } }
    var threadCounts: [Int] { get throws { try positive(threads, "--threads") } }

    private func positive(_ text: String, _ option: String) throws -> [Int] {
        try text.split(separator: ",").map {
            guard let number = Int($0), number > 0 else {
                throw ValidationError("\(option): \"\($0)\" is not a valid value")
            }
            return number
        }
    }

    func workload(keyCount: Int) throws -> Workload {
        Report.progress("\(keyCount) keys")
        let length = max(1 << 18, min(1 << 22, (keyCount * 4).nextPowerOfTwo))
        return try Workload(keyCount: keyCount, threads: threadCounts.max() ?? 1, skew: skew, length: length, seed: seed)
    }

    /// Starts and fills the other systems, skipping those that have not been built.
    func start(_ systems: [BaselineProgram.System], _ workload: Workload, capacity: Int) throws -> [BaselineProgram] {
        if noPeers {
            return []
        }
        return try systems.compactMap { system in
            let program = try BaselineProgram(system, workload, valueBytes: valueBytes, capacity: capacity)
            if program == nil {
                Report.progress("\(system.rawValue) is not built; skipping the comparison. Run Benchmarks/Peers/build.")
            }
            return program
        }
    }

    func printMachine() {
        Machine.write(peers: noPeers ? [:] : BaselineProgram.versions, asJSON: json)
    }
}

/// Runs PeerCache and the other systems alternately and collects their measurements.
struct Comparison {
    private(set) var measurements = Measurements()
    private let usesCPUTime: Bool
    private var interference = InterferenceMonitor()

    init(_ options: ComparisonOptions) {
        usesCPUTime = options.cpuTime
    }

    /// Runs one round of each system and records the average time that a thread takes per operation, in nanoseconds.
    /// - Parameter others: The other systems, each with its own name for the operation.
    /// - Returns: PeerCache's time per operation.
    @discardableResult
    mutating func runRound(
        _ metric: String,
        threads: Int,
        seconds: Double,
        others: [(program: BaselineProgram, operation: String)],
        subject: (Int) async -> ThreadResult
    ) async throws -> Double {
        let attempts = usesCPUTime ? 1 : 4
        let own = await interference.measure(attempts: attempts) { await subject(threads) }
        guard own.misses == 0 else {
            throw ValidationError("\(metric): \(own.misses) of \(own.operations) operations missed")
        }
        let name = "\(metric).threads\(threads)"
        if others.isEmpty {
            measurements.add(name, own.mean(ofCPUTime: usesCPUTime), "ns")
        }
        for (program, operation) in others {
            let baseline = try await interference.measure(process: program.processIdentifier, attempts: attempts) {
                try program.run(operation, threads: threads, seconds: seconds)
            }
            let misses = Double(baseline.misses) / Double(max(1, baseline.operations))
            if misses > 0.001 {
                Report.progress("\(program.system.rawValue) missed \(misses * 100) % of its \(operation)s")
            }
            measurements.add(
                name,
                own.mean(ofCPUTime: usesCPUTime),
                "ns",
                peer: (program.name(of: operation), baseline.mean(ofCPUTime: usesCPUTime))
            )
        }
        return own.mean(ofCPUTime: usesCPUTime)
    }

    /// Compares two PeerCache variants. Each variant runs for one round on a single thread.
    mutating func pair(
        _ metric: String,
        seconds: Double,
        subject: @escaping @Sendable (Int) -> (operations: Int, misses: Int),
        peer: (name: String, batch: @Sendable (Int) -> (operations: Int, misses: Int))
    ) async throws {
        let one = await interference.measure(attempts: 4) { await PinnedThreads.run(1, seconds: seconds, batch: subject) }
        let other = await interference.measure(attempts: 4) { await PinnedThreads.run(1, seconds: seconds, batch: peer.batch) }
        guard one.misses + other.misses == 0 else {
            throw ValidationError("\(metric): \(one.misses + other.misses) keys were not found")
        }
        measurements.add(metric, one.mean(ofCPUTime: usesCPUTime), "ns", peer: (peer.name, other.mean(ofCPUTime: usesCPUTime)))
    }

    /// Records the multi-threaded throughput relative to the single-threaded throughput.
    mutating func addScaling(_ metric: String, _ means: [Int: Double]) {
        guard let one = means[1] else { return }
        for (threads, mean) in means.sorted(by: { $0.key < $1.key }) where threads > 1 {
            measurements.add("\(metric).scaling\(threads)", one * Double(threads) / mean, "x")
        }
    }

    mutating func report(asJSON: Bool) {
        interference.report(into: &measurements)
        Report.write(measurements, asJSON: asJSON)
    }
}

extension Int {
    var nextPowerOfTwo: Int { self <= 1 ? 1 : 1 << (Int.bitWidth - (self - 1).leadingZeroBitCount) }
}
