import Foundation
import Testing

/// The seed that decides the peers' IDs and the jitter of their timers in the simulated tests of one run.
enum RuntimeSeed {
    /// This is not `PEERCACHE_SEED`, because a test that also draws its own random numbers needs both seeds for a replay.
    private static let variable = "PEERCACHE_TESTS_RUNTIME_SEED"
    private static let seedOfRun = ProcessInfo.processInfo.environment[variable].flatMap { UInt64($0) } ?? .random(in: 0..<1_000_000_000)
    private static let nameMultiplier: UInt64 = 31

    /// Adds the seed to every failure.
    static let reporter = IssueHandlingTrait.compactMapIssues { issue in
        var issue = issue
        issue.comments.append("replay: \(variable)=\(seedOfRun)")
        return issue
    }

    /// Mixes in the test's name, so that one run covers many sets of IDs. `Hasher` would give another result in each process.
    static func seed(for test: Test) -> UInt64 {
        test.name.utf8.reduce(seedOfRun) { $0 &* nameMultiplier &+ UInt64($1) }
    }
}
