import ArgumentParser
import Foundation
import UnixSignals

/// The `demo` command. It starts a cluster of shops, displays their activity under load, and checks the cache's guarantees.
@main
struct Demo: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "demo",
        abstract: "Runs three web shop instances that share a cache, and checks their behavior under load and during failures.",
        discussion: "Exits with 0 if all checks pass, 1 if any fails, or 128 + the signal number if interrupted. Stops all its processes."
    )

    @Flag(help: "Print one JSON object per check and nothing else.")
    var json = false

    @Flag(help: "Print every refresh of the traffic table, even if the output is not a terminal.")
    var verbose = false

    @Flag(help: "Keep the full load, and fail a check that misses its speed target, even if other programs keep the machine busy.")
    var enforceSpeed = false

    @Option(help: "Time limit in seconds (30...3600). Checks that have not finished by then fail.")
    var seconds = Int(Build.current.defaultTimeLimit.components.seconds)

    @Option(help: "Total HTTP requests per second across all instances (1...1000000).")
    var rate = Build.current.defaultRate

    @Option(help: "Clients per instance, each with one connection (1...1000).")
    var callers = 16

    @Option(help: "Zipf exponent for product popularity (0...3). 0 is uniform.")
    var zipf = 0.99

    @Option(help: "Random seed for the background traffic.")
    var seed: UInt64 = 1

    func validate() throws {
        guard (30...3_600).contains(seconds) else {
            throw ValidationError("--seconds must be in 30...3600, not \(seconds).")
        }
        guard (1...1_000_000).contains(rate) else {
            throw ValidationError("--rate must be in 1...1000000, not \(rate).")
        }
        guard (1...1_000).contains(callers) else {
            throw ValidationError("--callers must be in 1...1000, not \(callers).")
        }
        guard (0...3).contains(zipf) else {
            throw ValidationError("--zipf must be in 0...3, not \(zipf).")
        }
    }

    /// By convention, a process that is interrupted exits with this number plus the signal's number.
    private static let signalExitCodeBase: Int32 = 128

    /// The reason why a run has ended.
    private enum End: Sendable {
        case finished
        case failed(String)
        case timeIsUp
        case interrupted(UnixSignal)
    }

    func run() async throws {
        let signals = await UnixSignalsSequence(trapping: .sigint, .sigterm, .sighup)
        let screen = Screen(isQuiet: json, isVerbose: verbose)
        let report = Report(screen: screen)
        let folder = FileManager.default.temporaryDirectory.appending(path: "peercache-demo-\(UUID().uuidString)").path
        try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: true)

        let demoRun = DemoRun(demo: self, folder: folder, screen: screen, report: report)
        let end = await perform(demoRun, interruptedBy: signals, screen: screen)
        if let reason = failureReason(for: end) {
            report.complete(DemoRun.checks, reason: reason)
        }
        if json {
            report.printJSON()
        } else {
            report.printSummary()
        }

        // Keep the logs only if a check failed and the run was not interrupted.
        let exitCode = Self.exitCode(for: end, report: report)
        if exitCode == .failure {
            FileHandle.standardError.write(Data("The instance logs are in \(folder)\n".utf8))
        } else {
            try? FileManager.default.removeItem(atPath: folder)
        }
        throw exitCode
    }

    /// Performs the run until it finishes, a signal arrives or the time is up. Returns once all shop processes have exited.
    private func perform(_ demoRun: DemoRun, interruptedBy signals: UnixSignalsSequence, screen: Screen) async -> End {
        // A task returns nil if it was cancelled. The first task to return anything else cancels the others.
        await withTaskGroup(of: End?.self) { group in
            group.addTask {
                do {
                    try await demoRun.run()
                    return .finished
                } catch {
                    return .failed("\(error)")
                }
            }
            group.addTask {
                for await signal in signals {
                    return .interrupted(signal)
                }
                return nil
            }
            group.addTask { [seconds] in
                do {
                    try await Task.sleep(for: .seconds(seconds))
                    return .timeIsUp
                } catch {
                    return nil
                }
            }

            var end: End?
            while end == nil, let next = await group.next() {
                end = next
            }
            screen.keepTable()
            group.cancelAll()
            return end ?? .finished
        }
    }

    /// Returns the reason to report for the checks that have no result, or nil if all checks have run.
    private func failureReason(for end: End) -> String? {
        switch end {
        case .finished:
            nil
        case .failed(let reason):
            reason
        case .timeIsUp:
            "did not finish within \(seconds) seconds"
        case .interrupted:
            "interrupted"
        }
    }

    private static func exitCode(for end: End, report: Report) -> ExitCode {
        if case .interrupted(let signal) = end {
            return ExitCode(signalExitCodeBase + signal.rawValue)
        }
        return report.hasFailures ? .failure : .success
    }
}
