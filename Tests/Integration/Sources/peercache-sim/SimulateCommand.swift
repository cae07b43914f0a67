#if Node
import ArgumentParser
import Foundation
import PeerCacheHistories

extension Scenario.Feature: ExpressibleByArgument {}
extension Episode.Kind: ExpressibleByArgument {}

/// The command line of the simulator. It starts itself again for each history, so that a crash or a hang is reported with its seed.
@main
struct SimulateCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "peercache-sim",
        abstract: "Runs seeded histories of faults on real peers in simulated time, and checks the guarantees of the manual."
    )

    @Option(help: "The first seed.")
    var seed: UInt64 = 1

    @Option(help: "The number of histories.")
    var count: UInt64 = 1

    @Option(help: "Starts no further history after this many seconds.")
    var seconds: Int?

    @Option(help: "The number of histories that run at once.")
    var jobs = ProcessInfo.processInfo.activeProcessorCount

    @Option(help: "Uses only this feature.")
    var feature: Scenario.Feature?

    @Option(help: "Plays only this kind of episode.")
    var episode: Episode.Kind?

    @Option(help: "Runs each history whose seed is a multiple of this number twice, and checks that the runs are identical.")
    var replayEvery: UInt64 = 20

    @Flag(help: "Stops at the first history that fails.")
    var stopAtFailure = false

    @Flag(help: "Prints every call, fault and log message of one history.")
    var trace = false

    @Flag(help: "Prints how long the calls took in simulated time.")
    var latencies = false

    /// Where a child process writes the report of its history.
    @Option(help: .hidden)
    var reportFile: String?

    func validate() throws {
        guard count > 0, jobs > 0, replayEvery > 0 else {
            throw ValidationError("--count, --jobs and --replay-every must be at least 1.")
        }
        guard count - 1 <= UInt64.max - seed else {
            throw ValidationError("The last seed is too large. Lower --seed or --count.")
        }
        if let seconds, seconds <= 0 {
            throw ValidationError("--seconds must be positive.")
        }
        if episode == .regionOutage, let feature, feature != .regions {
            throw ValidationError("--episode regionOutage needs two regions. Leave out --feature.")
        }
        guard !trace || count == 1 else {
            throw ValidationError("--trace prints one history. Leave out --count.")
        }
    }

    func run() async throws {
        if let reportFile {
            try await runHistory(reportingTo: reportFile)
            return
        }
        let summary = await runChildren()
        summary.printTotals()
        if latencies {
            summary.printLatencies()
        }
        if !summary.failedSeeds.isEmpty {
            throw ExitCode.failure
        }
    }

    private func scenario(_ seed: UInt64) -> Scenario {
        Scenario(seed: seed, feature: feature, episode: episode)
    }

    private func runHistory(reportingTo path: String) async throws {
        try await Simulation.run(scenario(seed), isTracing: trace) { report in
            let isWritten = FileManager.default.createFile(atPath: path, contents: try? JSONEncoder().encode(report))
            // Exit at once, because the frozen processes cannot be released.
            Foundation.exit(isWritten ? EXIT_SUCCESS : EXIT_FAILURE)
        }
    }

    private func runChildren() async -> Summary {
        var options = feature.map { ["--feature", $0.rawValue] } ?? []
        options += episode.map { ["--episode", $0.rawValue] } ?? []
        options += trace ? ["--trace"] : []
        let deadline = seconds.map { ContinuousClock.now + .seconds($0) }
        var summary = Summary()
        var seeds = (seed...seed + (count - 1)).makeIterator()

        await withTaskGroup(of: (seed: UInt64, result: Result<HistoryReport, ChildProcess.Failure>).self) { group in
            func startNext() {
                let isOutOfTime = deadline.map { ContinuousClock.now > $0 } ?? false
                let isStopped = stopAtFailure && !summary.failedSeeds.isEmpty
                guard !isOutOfTime, !isStopped, let seed = seeds.next() else { return }
                let child = ChildProcess(arguments: options + ["--seed", "\(seed)"])
                let isReplayed = !trace && seed.isMultiple(of: replayEvery)
                group.addTask { (seed, isReplayed ? await child.runTwice() : await child.run()) }
            }
            for _ in 0..<jobs {
                startNext()
            }
            while let finished = await group.next() {
                summary.add(finished.result, of: scenario(finished.seed))
                startNext()
            }
        }
        return summary
    }
}
#else
import Foundation

@main
enum SimulateCommand {
    static func main() {
        print("peercache-sim needs the Node trait. Run it with Tests/Integration/simulate.")
        exit(EXIT_FAILURE)
    }
}
#endif
