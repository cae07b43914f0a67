import ArgumentParser
import PeerCacheBenchSupport

/// Measures the byte store's reads and evicting writes, compared with groupcache, fastcache and Caffeine.
struct StoreCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "store",
        abstract: "Measures reads and writes of the byte store, compared with groupcache, fastcache and Caffeine.",
        discussion: """
            Reports nanoseconds per operation and thread. Keys are 17 bytes with a Zipf distribution. Each thread has its own key \
            strings and its own core.

            Every get is a hit and copies the value out (Caffeine returns a reference instead). Every set writes an absent key to a \
            cache that fits a quarter of the keys, so each set evicts an entry. groupcache has no set. The hostile operation reads 1,024 \
            keys whose unseeded hashes share their first 16 bits, compared with as many ordinary keys.
            """
    )

    @OptionGroup var options: ComparisonOptions
    @Option(help: "Eviction policies, separated by commas.") var policies = StoreSubject.Policy.lru.rawValue
    @Option(help: "Operations, separated by commas: get, set, hostile.") var operations = "get,set,hostile"
    @Option(help: "Number of keys that sets cycle through.") var setKeys = 1_000_000

    func validate() throws {
        _ = try (chosenPolicies, chosenOperations)
    }

    private enum Operation: String {
        case get
        case set
        case hostile
    }

    private var chosenOperations: [Operation] {
        get throws {
            try operations.split(separator: ",").map {
                guard let operation = Operation(rawValue: String($0)) else {
                    throw ValidationError("--operations: \"\($0)\" is not a valid value")
                }
                return operation
            }
        }
    }

    private var chosenPolicies: [StoreSubject.Policy] { get throws { try StoreSubject.Policy.list(policies) } }

    func run() async throws {
        options.printMachine()
        var comparison = Comparison(options)
        if try chosenOperations.contains(.get) {
            for keyCount in try options.keyCounts {
                try await get(keyCount, &comparison)
            }
        }
        if try chosenOperations.contains(.set) {
            try await set(&comparison)
        }
        if try chosenOperations.contains(.hostile) {
            try await hostile(&comparison)
        }
        comparison.report(asJSON: options.json)
    }

    /// Measures reads of keys that an attacker chose so that their hashes collide. The attacker knows the hash function, but not the
    /// store's secret.
    private func hostile(_ comparison: inout Comparison) async throws {
        let keyCount = 1024
        let workload = try options.workload(keyCount: keyCount)
        let colliding = Self.collidingKeys(count: keyCount)
        for policy in try chosenPolicies {
            let ordinary = try StoreRun(policy, limit: 64 << 20, workload, valueBytes: options.valueBytes)
            let hostile = try StoreRun(policy, limit: 64 << 20, workload, valueBytes: options.valueBytes, keys: colliding)
            for run in [ordinary, hostile] {
                try run.fill()
            }
            for _ in 1...options.rounds {
                try await comparison.pair(
                    "store.get.\(policy.rawValue).hostile",
                    seconds: options.seconds,
                    subject: { hostile.get(work: $0) },
                    peer: ("ordinary", { ordinary.get(work: $0) })
                )
            }
        }
    }

    private static func collidingKeys(count: Int) -> [[UInt8]] {
        var keys: [[UInt8]] = []
        var number = 0
        while keys.count < count {
            let key = Array(Workload.key(number).utf8)
            if StoreSubject.unseededHash(key) >> 48 == 0 {
                keys.append(key)
            }
            number += 1
        }
        return keys
    }

    private func get(_ keyCount: Int, _ comparison: inout Comparison) async throws {
        let workload = try options.workload(keyCount: keyCount)
        let limit = max(64 << 20, keyCount * (Workload.keyBytes + options.valueBytes + 256) * 2)
        let runs = try chosenPolicies.map { try StoreRun($0, limit: limit, workload, valueBytes: options.valueBytes) }
        for run in runs {
            try run.fill()
        }
        let programs = try options.start(BaselineProgram.System.allCases, workload, capacity: keyCount + keyCount / 20)
        defer {
            for program in programs {
                program.stop()
            }
        }
        try await runRounds("store.get", keyCount, runs, programs.map { ($0, "get") }, &comparison) { $0.get(work: $1) }
    }

    private func set(_ comparison: inout Comparison) async throws {
        // Each thread cycles through its keys, so each key is evicted long before it is set again.
        let workload = try Workload.cyclic(keyCount: setKeys, threads: options.threadCounts.max() ?? 1)
        let capacity = setKeys / 4
        let runs = try chosenPolicies.map {
            try StoreRun(
                $0,
                limit: max(2 << 20, capacity * (Workload.keyBytes + options.valueBytes + 64)),
                workload,
                valueBytes: options.valueBytes
            )
        }
        let programs = try options.start([.fastcache, .caffeine], workload, capacity: capacity)
        defer {
            for program in programs {
                program.stop()
            }
        }
        for run in runs {
            try run.fill(mayEvict: true)
        }
        try await runRounds("store.set", setKeys, runs, programs.map { ($0, "set") }, &comparison) { $0.set(work: $1) }
        for run in runs where run.evictions == 0 {
            throw ValidationError("the sets evicted nothing")
        }
    }

    private func runRounds(
        _ metric: String,
        _ keyCount: Int,
        _ runs: [StoreRun],
        _ others: [(BaselineProgram, String)],
        _ comparison: inout Comparison,
        batch: @escaping @Sendable (StoreRun, Int) -> (operations: Int, misses: Int)
    ) async throws {
        for round in 1...options.rounds {
            Report.progress("\(metric), \(keyCount) keys: round \(round) of \(options.rounds)")
            for run in runs {
                let name = "\(metric).\(run.policy.rawValue).\(keyCount)"
                var means: [Int: Double] = [:]
                for threads in try options.threadCounts {
                    means[threads] = try await comparison.runRound(name, threads: threads, seconds: options.seconds, others: others) {
                        threads in
                        await PinnedThreads.run(threads, seconds: options.seconds) { batch(run, $0) }
                    }
                }
                comparison.addScaling(name, means)
            }
        }
    }
}
