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

    @Option(help: "Time limit in seconds (30...3600). Checks that have not finished by then fail.")
    var seconds = Build.current.defaultTimeLimitSeconds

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

    private enum End: Sendable {
        case finished
        case failed(String)
        case timeIsUp
        case interrupted(UnixSignal)
    }

    func run() async throws {
        let signals = await UnixSignalsSequence(trapping: .sigint, .sigterm, .sighup)
        let screen = Screen(isQuiet: json)
        let report = Report(screen: screen)
        let folder = FileManager.default.temporaryDirectory.appending(path: "peercache-demo-\(UUID().uuidString)").path
        try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: true)

        // The first task to finish cancels the others. The group returns once all shop processes have exited.
        let end = await withTaskGroup(of: End?.self) { group in
            let performance = DemoRun(demo: self, folder: folder, screen: screen, report: report)
            group.addTask {
                do {
                    try await performance.run()
                } catch {
                    return .failed("\(error)")
                }
                return .finished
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
                } catch {
                    return nil
                }
                return .timeIsUp
            }
            var first: End?
            while first == nil, let next = await group.next() {
                first = next
            }
            screen.keepTable()
            group.cancelAll()
            return first ?? .finished
        }

        var exitCode: Int32 = 0
        switch end {
        case .finished:
            break
        case .failed(let reason):
            report.complete(DemoRun.checks, reason: reason)
        case .timeIsUp:
            report.complete(DemoRun.checks, reason: "did not finish within \(seconds) seconds")
        case .interrupted(let signal):
            report.complete(DemoRun.checks, reason: "interrupted")
            exitCode = 128 + signal.rawValue
        }
        report.finish(json: json)
        if report.hasFailures, exitCode == 0 {
            exitCode = 1
        }
        if exitCode != 1 {  // Keep the logs only if a check failed and the run was not interrupted.
            try? FileManager.default.removeItem(atPath: folder)
        } else {
            FileHandle.standardError.write(Data("The instance logs are in \(folder)\n".utf8))
        }
        throw ExitCode(exitCode)
    }
}
