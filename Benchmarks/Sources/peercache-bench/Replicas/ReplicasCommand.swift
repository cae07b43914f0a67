import ArgumentParser
import PeerCacheBenchSupport

/// Simulates deploys in virtual time and checks that slots never serve stale values while they move.
struct ReplicasCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "replicas",
        abstract: "Simulates deploys and crashes, and checks every read.",
        discussion: """
            Each seed runs a cluster of real stores and replication state machines in virtual time, with 2,000 reads and writes while \
            peers join, leave and crash. A run fails if a read returns a value older than a write that preceded it, if replicas differ \
            at the end, or if work never finishes. A failure prints the seed that reproduces it and causes a nonzero exit status.
            """
    )

    @Option(help: "The first seed.") var seed: UInt64 = 1
    @Option(help: "Seeds.") var count = 200
    @Option(help: "Stop early after this many minutes.") var minutes = Int.max

    func validate() throws {
        guard count >= 1, minutes >= 1, seed <= .max - UInt64(count) else {
            throw ValidationError("--count and --minutes must be positive")
        }
    }

    func run() throws {
        let end = Clock.nanoseconds.addingReportingOverflow(UInt64(minutes).multipliedReportingOverflow(by: 60_000_000_000).partialValue)
        var runs = 0
        var failures = 0
        var hits = 0
        var loads = 0
        var warm = 0
        var moves = 0
        var crashes = 0
        var repairs = 0
        for seed in seed..<seed + UInt64(count) {
            guard end.overflow || minutes > 1_000_000 || Clock.nanoseconds < end.partialValue else { break }
            let run = try ReplicaRun(seed: seed)
            runs += 1
            hits += run.hits
            loads += run.loads
            warm += run.warmHits
            moves += run.joins + run.leaves
            crashes += run.crashes
            repairs += run.repairs
            if let problem = run.problem {
                failures += 1
                print("--seed \(seed) --count 1: \(problem)")
            }
        }
        print(
            "\(runs) runs: \(hits) hits, \(warm) forwarded reads, \(loads) loads, \(moves) joins and leaves, \(crashes) crashes, "
                + "\(repairs) repairs; \(failures) failed"
        )
        if failures > 0 || hits == 0 || warm == 0 || moves == 0 {
            throw ExitCode.failure
        }
    }
}
