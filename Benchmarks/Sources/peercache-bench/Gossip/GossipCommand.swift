import ArgumentParser
import Foundation
import PeerCacheBenchSupport

/// Measures failure detection in the simulator and prints each result next to its target.
struct GossipCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "gossip",
        abstract: "Measures failure detection in virtual time and compares it with its targets.",
        discussion: """
            A metric name consists of the table, the member count, the packet loss, the profile (p for standard, f for fast) and the \
            transport. For a given seed, all results except the "real" ones are the same on every machine.
            """
    )

    @Flag(help: "Print each result as one line of JSON.") var json = false
    @Flag(help: "Use small clusters and few crashes, so that the run takes seconds. Intended for CI.") var quick = false
    @Flag(help: "Run only the standard profile over streams.") var alone = false
    @Flag(help: "Fail if a target is missed.") var strict = false
    @Option(help: "Tables, separated by commas.") var tables = GossipOptions.Table.allCases.map(\.rawValue).joined(separator: ",")
    @Option(help: "Cluster sizes: 3, 16, 128, 1000.") var sizes: String?
    @Option(help: "Packet loss in percent: 0, 5, 30.") var losses: String?
    @Option(help: "Crashes per row.") var crashes: Int?
    @Option(help: "Scales the failure-free virtual time. 1 means 100 h for up to 16 members, 10 h for 128, and 1 h for 1,000.") var hours:
        Double?
    @Option(help: "Live peers whose connections are reset, per row.") var resets: Int?
    @Option(help: "Number of random scenarios.") var scenarios: Int?
    @Option(help: "Rows to run concurrently. Real-time results are only accurate with 1.") var threads = 1
    @Option(help: "Random seed for all rows.") var seed: UInt64 = 1

    func validate() throws {
        _ = try options()
    }

    private func options() throws -> GossipOptions {
        var options = quick ? GossipOptions.quick : GossipOptions()
        options.tables = try tables.split(separator: ",").map { name in
            guard let table = GossipOptions.Table(rawValue: String(name)) else {
                throw ValidationError("unknown table \(name)")
            }
            return table
        }
        if let sizes {
            options.sizes = try numbers(sizes)
        }
        if let losses {
            options.losses = try numbers(losses).map { UInt32(clamping: $0) }
        }
        if let crashes {
            options.crashes = crashes
        }
        if let hours {
            options.hoursScale = hours
        }
        if let resets {
            options.resets = resets
        }
        if let scenarios {
            options.scenarios = scenarios
        }
        options.compares = !alone
        options.seed = seed
        guard options.crashes >= 1, options.hoursScale > 0, options.resets >= 1, options.scenarios >= 1 else {
            throw ValidationError("all numbers must be positive")
        }
        return options
    }

    private func numbers(_ text: String) throws -> [Int] {
        try text.split(separator: ",").map { word in
            guard let number = Int(word), number >= 0 else {
                throw ValidationError("\(word) is not a valid number")
            }
            return number
        }
    }

    /// Writes a line without buffering. A full run takes minutes, so results should appear at once even if the output is a file.
    private func write(_ line: String) {
        FileHandle.standardOutput.write(Data((line + "\n").utf8))
    }

    private struct Line: Encodable {
        var metric: String
        var value: Double
        var unit: String
        var bar: Double?
        var met: Bool?
        var basis: String
    }

    func run() async throws {
        let machine = Machine(peers: [:])
        write(json ? Report.encoded(["machine": machine]) : machine.description)
        var missed = 0
        await GossipBenchmark.run(try options(), threads: threads) { measurement in
            if measurement.meetsTarget == false {
                missed += 1
            }
            let value = (measurement.value * 1000).rounded() / 1000
            if json {
                let line = Line(
                    metric: measurement.metric,
                    value: value,
                    unit: measurement.unit,
                    bar: measurement.bar,
                    met: measurement.meetsTarget,
                    basis: measurement.basis
                )
                write(Report.encoded(line))
            } else {
                let bar = measurement.bar.map { "target \($0), \(measurement.meetsTarget == true ? "met" : "missed")" } ?? "no target"
                write("\(measurement.metric)  \(value) \(measurement.unit)  \(bar)  (\(measurement.basis))")
            }
        }
        Report.progress("\(missed) targets missed")
        if strict, missed > 0 {
            throw ExitCode.failure
        }
    }
}
