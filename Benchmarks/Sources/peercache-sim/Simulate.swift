import ArgumentParser
import Foundation
import PeerCacheBenchSupport
import Synchronization

/// The `peercache-sim` command. It runs random histories in virtual time and checks them against the consistency guarantees.
@main
struct Simulate: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "peercache-sim",
        abstract: "Runs random cache histories in virtual time and checks each one.",
        discussion: """
            The simulation uses the library's real stores, voters, reads, writes and wire codec. The seed determines message loss, \
            delays, crashes, partitions, evictions and the order of all events. Histories of strict caches must be linearizable, except \
            for misses. Primary-backup caches are checked while peers join, leave and crash. A failure prints the command that \
            reproduces it. The last line and the exit status give the overall result.

            --mutant injects a known bug into the library. The run then fails if no seed detects the bug.
            """
    )

    @Option(help: "The first seed.") var seed: UInt64 = 1
    @Option(help: "Seeds.") var count: UInt64 = 20_000
    @Option(help: "Number of seeds for a long run. Overrides --count.") var nightly: UInt64?
    @Option(help: "Stop early after this many minutes.") var minutes: UInt64?
    @Option(help: "Run only this profile: \(HistoryRun.profiles.joined(separator: ", ")).") var profile: String?
    @Option(help: "The bug to inject: \(HistoryRun.mutants.joined(separator: ", ")).") var mutant: String?
    @Option(help: "Number of threads. Defaults to the number of cores.") var threads: Int?
    @Flag(help: "Print every event. Uses one thread.") var trace = false
    @Flag(help: "Print a hash of all events, for comparison with another process.") var hash = false

    /// The number of seeds that a second process runs again to check determinism.
    private static let comparedMax: UInt64 = 50
    /// If at least this many seeds are run, every kind of event that the simulators count must occur. Otherwise, the command fails.
    private static let runsForCoverage: UInt64 = 20_000

    private var total: UInt64 { nightly ?? count }

    func validate() throws {
        guard total >= 1, seed <= .max - total, threads ?? 1 >= 1, minutes ?? 1 >= 1 else {
            throw ValidationError("--count, --nightly, --minutes and --threads must be positive")
        }
        if let profile, !HistoryRun.profiles.contains(profile) {
            throw ValidationError("unknown profile \(profile)")
        }
        if let mutant, !HistoryRun.mutants.contains(mutant) {
            throw ValidationError("unknown mutant \(mutant)")
        }
    }

    private struct Sums {
        var next: UInt64
        var runs = 0
        var failures = 0
        var order: [String] = []
        var counters: [String: Int] = [:]  // Never iterated, so its order does not affect the output.
        /// A hash of the runs that the second process repeats. It does not depend on the order of the runs.
        var hash: UInt64 = 0

        mutating func add(_ counters: [(name: String, count: Int)]) {
            for (name, count) in counters {
                if self.counters[name] == nil {
                    order.append(name)
                }
                self.counters[name, default: 0] += count
            }
        }
    }

    func run() throws {
        let shared = try HistoryRun.Shared()
        let sums = Mutex(Sums(next: seed))
        let clock = ContinuousClock()
        let start = ContinuousClock.now
        let end = minutes.map { start + .seconds(Double($0) * 60) }
        let threads = trace ? 1 : threads ?? ProcessInfo.processInfo.activeProcessorCount
        DispatchQueue.concurrentPerform(iterations: threads) { _ in
            while end.map({ clock.now < $0 }) ?? true, let seed = sums.withLock({ take(&$0) }) {
                runSeed(seed, shared, sums)
            }
        }
        let result = sums.withLock { $0 }
        if hash {
            return print(String(result.hash, radix: 16))
        }
        try finish(result, clock.now - start)
    }

    private func take(_ sums: inout Sums) -> UInt64? {
        guard sums.next < seed + total, mutant == nil || sums.failures == 0 else { return nil }
        sums.next += 1
        return sums.next - 1
    }

    private func runSeed(_ seed: UInt64, _ shared: HistoryRun.Shared, _ sums: borrowing Mutex<Sums>) {
        let profile = profile ?? HistoryRun.profile(of: seed)
        let problem: String?
        var run: HistoryRun?
        do {
            let first = try HistoryRun(seed: seed, profile: profile, mutant: mutant, shared: shared, trace: trace ? { print($0) } : nil)
            run = first
            let isRepeated = seed % 50 == 0 && mutant == nil
            let isSame = try !isRepeated || HistoryRun(seed: seed, profile: profile, shared: shared).hash == first.hash
            problem = first.problem ?? (isSame ? nil : "the second run differs from the first")
        } catch {
            problem = "\(error)"
        }
        sums.withLock { sums in
            sums.runs += 1
            if let run {
                sums.add(run.counters)
                if seed - self.seed < Self.comparedMax {
                    sums.hash ^= run.hash &* (2 &* seed &+ 1)
                }
            }
            guard let problem else { return }
            sums.failures += 1
            if hash {
                return
            }
            let mutantOption = mutant.map { " --mutant \($0)" } ?? ""
            print("peercache-sim --seed \(seed) --count 1 --profile \(profile)\(mutantOption): \(problem)")
        }
    }

    private func finish(_ sums: Sums, _ duration: Duration) throws {
        print(sums.order.map { "\($0) \(sums.counters[$0] ?? 0)" }.joined(separator: ", "))
        let seconds = Int(duration.components.seconds)
        if let mutant {
            print("\(mutant): \(sums.failures > 0 ? "found" : "not found") in \(sums.runs) histories, \(seconds) s")
            if sums.failures == 0 {
                throw ExitCode.failure
            }
            return
        }
        var failures: [String] = []
        if sums.failures > 0 {
            failures.append("\(sums.failures) failed")
        }
        if profile == nil, total >= Self.runsForCoverage, sums.runs >= Int(clamping: Self.runsForCoverage) {
            failures += sums.order.filter { sums.counters[$0] == 0 }.map { "never exercised: \($0)" }
        }
        if try hashOfAnotherProcess(runs: sums.runs) != String(sums.hash, radix: 16) {
            failures.append("a second process produced different results for the same seeds")
        }
        print("\(sums.runs) histories in \(seconds) s: \(failures.isEmpty ? "all passed" : failures.joined(separator: "; "))")
        if !failures.isEmpty {
            throw ExitCode.failure
        }
    }

    /// Runs the first seeds again in a second process and returns the hash of those runs. If the result differs from this process's hash,
    /// the simulator is not deterministic. Repeating the runs in this process would not reveal a dependency on dictionary order, because
    /// that order changes only between processes.
    private func hashOfAnotherProcess(runs: Int) throws -> String {
        let process = Process()
        let output = Pipe()
        process.executableURL = Bundle.main.executableURL
        process.arguments =
            ["--seed", "\(seed)", "--count", "\(min(UInt64(runs), Self.comparedMax))", "--hash", "--threads", "1"]
            + (profile.map { ["--profile", $0] } ?? [])
        process.standardOutput = output
        try process.run()
        let text = String(decoding: output.fileHandleForReading.readDataToEndOfFile(), as: UTF8.self)
        process.waitUntilExit()
        return text.trimmingCharacters(in: .whitespacesAndNewlines)
    }
}
