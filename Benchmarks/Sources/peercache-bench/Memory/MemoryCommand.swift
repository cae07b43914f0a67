import ArgumentParser
import Foundation
import PeerCacheBenchSupport

/// Measures the byte store's memory overhead and checks whether the store stays within its limit.
struct MemoryCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "memory",
        abstract: "Measures the store's memory overhead against redis-server and memcached, and how well it keeps to its limit.",
        discussion: """
            overhead: bytes per entry in addition to the key and value, both as the system reports them and by the growth of its \
            resident memory.

            churn: writes 20 times the limit in values of 16 bytes to 256 KiB, changing the size mix three times.

            halved: halves the limit while two threads read and write. A result of ten seconds means that the new limit was not reached.

            Resident memory is the growth since before the store was created. Each part runs in its own process.
            """
    )

    @Flag(help: "Print each result as one line of JSON.") var json = false
    @Option(help: "Rounds per system. Results are medians.") var rounds = 5
    @Option(help: "Parts, separated by commas.") var parts = MemoryPart.allCases.map(\.rawValue).joined(separator: ",")
    @OptionGroup var shape: MemoryShape
    @Option(help: "Eviction policies, separated by commas.") var policies = StoreSubject.Policy.lru.rawValue
    @Flag(help: "Skip the comparisons with other systems.") var noPeers = false

    func validate() throws {
        guard rounds >= 1 else {
            throw ValidationError("--rounds must be positive")
        }
        _ = try (chosenParts, chosenPolicies)
    }

    private var chosenParts: [MemoryPart] {
        get throws {
            try parts.split(separator: ",").map {
                guard let part = MemoryPart(rawValue: String($0)) else {
                    throw ValidationError("--parts: \"\($0)\" is not a valid value")
                }
                return part
            }
        }
    }

    private var chosenPolicies: [StoreSubject.Policy] { get throws { try StoreSubject.Policy.list(policies) } }

    func run() async throws {
        Machine.write(peers: noPeers ? [:] : BaselineProgram.versions, asJSON: json)
        var measurements = Measurements()
        for round in 1...rounds {
            Report.progress("memory: round \(round) of \(rounds)")
            let others = try noPeers || !chosenParts.contains(.overhead) ? [] : OtherServer.allCases.compactMap { try $0.overhead(shape) }
            for policy in try chosenPolicies {
                for part in try chosenParts {
                    for measurement in try measure(part, policy) {
                        let name = "memory.\(part.rawValue).\(policy.rawValue).\(measurement.name)"
                        let servers = part == .overhead ? others : []
                        if servers.isEmpty {
                            measurements.add(name, measurement.value, measurement.unit)
                        }
                        for server in servers {
                            let baseline = measurement.name == "rss" ? server.resident : server.counted
                            measurements.add(name, measurement.value, measurement.unit, peer: (server.name, baseline))
                        }
                    }
                }
            }
        }
        Report.write(measurements, asJSON: json)
    }

    private func measure(_ part: MemoryPart, _ policy: StoreSubject.Policy) throws -> [MemoryMeasurement] {
        let child = try ChildProcess.spawnSelf(
            [
                "memory-part", part.rawValue, "--policy", policy.rawValue, "--entries", "\(shape.entries)", "--value-bytes",
                "\(shape.valueBytes)", "--limit-megabytes", "\(shape.limitMegabytes)", "--sweep-megabytes", "\(shape.sweepMegabytes)",
            ])
        defer { child.stop() }
        return try JSONDecoder().decode([MemoryMeasurement].self, from: Data(child.readLine().utf8))
    }
}

/// One of the experiments that ``MemoryCommand`` runs.
enum MemoryPart: String, CaseIterable, ExpressibleByArgument {
    case overhead
    case churn
    case halved
}

/// The sizes and limits that the memory experiments use.
struct MemoryShape: ParsableArguments {
    @Option(help: "Number of entries for the overhead measurement.") var entries = 1_000_000
    @Option(help: "Value size in bytes. Keys are 17 bytes.") var valueBytes = 100
    @Option(help: "Memory limit for the churn part, and the initial limit for the halved part.") var limitMegabytes = 256
    @Option(help: "Maximum released per sweep, ten times a second. A running peer uses 32.") var sweepMegabytes = 32

    func validate() throws {
        guard entries >= 1, valueBytes >= 1, limitMegabytes >= 4, sweepMegabytes >= 1 else {
            throw ValidationError("--entries, --value-bytes and --sweep-megabytes must be positive, and --limit-megabytes at least 4")
        }
    }
}

/// One measurement that a child process reports to ``MemoryCommand``.
struct MemoryMeasurement: Codable {
    var name: String
    var value: Double
    var unit: String
}
