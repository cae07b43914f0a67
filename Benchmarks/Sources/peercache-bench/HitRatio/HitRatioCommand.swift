import ArgumentParser
import Foundation
import PeerCacheBenchSupport

/// Measures the hit ratios of the eviction policies on recorded traces, and each policy's CPU cost in the store.
struct HitRatioCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "hit-ratio",
        abstract: "Measures the hit ratio of each eviction policy on recorded traces, and its cost in the store.",
        discussion: """
            Each request is a get, followed by a fill on a miss. First, the policies run on their own, using each request's size. \
            Capacities are in entries, or in bytes for traces named *-sizes. The baseline is the best of LRU, S3-FIFO and a W-TinyLFU \
            with three LRU lists.

            Then the policies alternate in real stores that fit an eighth of the keys at 1,000 bytes each. These results are nanoseconds \
            of CPU time per request.

            Requires the zstd command. W-TinyLFU depends on the hash seed, so use several seeds and compare the medians.
            """
    )

    @Option(help: "Directory of NAME.bin.zst files.") var traces: String
    @Flag(help: "Print each result as one line of JSON.") var json = false
    @Option(help: "Number of hash seeds per policy, and of rounds per store.") var seeds = 3
    @Option(help: "Run only the traces whose names have this prefix.") var only = ""

    func validate() throws {
        guard seeds >= 1 else {
            throw ValidationError("--seeds must be positive")
        }
    }

    func run() throws {
        Machine.write(asJSON: json)
        var measurements = Measurements()
        var sums = [String: [Double]]()
        var best = 0.0
        var cells = 0.0
        for (name, row) in HitRatioReference.rows where name.hasPrefix(only) {
            let trace = try Trace(URL(fileURLWithPath: traces).appendingPathComponent("\(name).bin.zst"))
            Report.progress("\(name): \(trace.requests.count) requests")
            for cell in row {
                best = best + cell.best
                cells = cells + 1
                for policy in PolicySimulation.Policy.allCases {
                    for seed in 0..<seeds {
                        let percent = hits(policy, trace, cell.capacity, isInBytes: name.hasSuffix("-sizes"), seed: UInt64(seed + 1))
                        measurements.add("hit-ratio.\(name).\(cell.capacity).\(policy)", percent, "%", peer: ("best of three", cell.best))
                        sums["\(policy)", default: Array(repeating: 0, count: seeds)][seed] += percent
                    }
                }
            }
            if !name.hasSuffix("-sizes") {
                try addCosts(name, trace, &measurements)
            }
        }
        for policy in PolicySimulation.Policy.allCases where only.isEmpty {
            for sum in sums["\(policy)"] ?? [] {
                measurements.add("hit-ratio.mean.\(policy)", sum / cells, "%", peer: ("best of three", best / cells))
            }
        }
        Report.write(measurements, asJSON: json)
    }

    private func hits(_ policy: PolicySimulation.Policy, _ trace: Trace, _ capacity: Int, isInBytes: Bool, seed: UInt64) -> Double {
        // The number of entries is known in advance only if the capacity is measured in entries.
        let simulation = PolicySimulation(policy, capacity: capacity, entriesExpected: isInBytes ? 0 : capacity, seed: seed)
        let hits = trace.requests.count { simulation.request(id: $0.id, size: isInBytes ? $0.size : 1) }
        return 100 * Double(hits) / Double(max(1, trace.requests.count))
    }

    private func addCosts(_ name: String, _ trace: Trace, _ measurements: inout Measurements) throws {
        let ids = trace.requests.prefix(1_000_000).map { UInt64($0.id) }
        let limit = max(2 << 20, (ids.max() ?? 0) * 1100 / 8)
        func nanoseconds(_ policy: StoreSubject.Policy) throws -> Double {
            let store = try StoreSubject(limit: Int(limit), policy: policy)
            let start = clock()
            _ = store.replay(ids, valueBytes: 1000, milliseconds: 1_700_000_000_000)
            return Double(clock() - start) * 1e9 / Double(CLOCKS_PER_SEC) / Double(max(1, ids.count))
        }
        for _ in 0..<seeds {
            let lru = try nanoseconds(.lru)
            measurements.add("hit-ratio.time.\(name).tinyLFU", try nanoseconds(.tinyLFU), "ns", peer: ("lru", lru))
        }
    }
}
