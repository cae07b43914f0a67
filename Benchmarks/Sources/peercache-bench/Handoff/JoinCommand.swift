import ArgumentParser
import Foundation

/// Measures what one new process costs an idle cluster that has no data.
struct JoinCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "join",
        abstract: "Measures the CPU time that one joining process costs a cluster without data.",
        discussion: """
            The processes have the two caches of `handoff`. `cpu` is the CPU time of all of them, including the new one, from its start \
            until --seconds have passed and the cluster has settled. What the idle cluster uses in the same time is subtracted, and is \
            reported as `idle`, in percent of a core for each peer. The oldest process leaves between rounds.
            """
    )

    private static let memoryMegabytes = 64

    @Flag(help: "Print each result as one line of JSON.") var json = false
    @Option(help: "Number of joins. Results are medians.") var rounds = 3
    @Option(help: "Number of processes before a join.") var peers = 16
    @Option(help: "Seconds for which the cluster rests, is measured while idle, and is measured after the join.") var seconds = 3.0

    func validate() throws {
        guard rounds >= 1, seconds > 0, (1...64).contains(peers) else {
            throw ValidationError("--rounds and --seconds must be positive, and --peers must be 1...64")
        }
    }

    func run() throws {
        Machine.write(asJSON: json)
        let cluster = HandoffCluster(memoryMegabytes: Self.memoryMegabytes)
        defer { cluster.stop() }
        try cluster.addPeer()
        for _ in 1..<peers {
            try cluster.startPeer()
        }
        try cluster.settle()

        var measurements = Measurements()
        for round in 1...rounds {
            Report.progress("join: round \(round) of \(rounds)")
            if round > 1 {
                try cluster.removeOldestPeer()
            }
            Thread.sleep(forTimeInterval: seconds)
            let idle = try measure(cluster) { Thread.sleep(forTimeInterval: seconds) }
            let join = try measure(cluster) {
                try cluster.startPeer()
                Thread.sleep(forTimeInterval: seconds)
                try cluster.settle()
            }
            let idleCores = idle.cpu / idle.time
            measurements.add("join.\(peers).idle", 100 * idleCores / Double(peers), "%")
            measurements.add("join.\(peers).cpu", (join.cpu - join.time * idleCores) / .seconds(1), "s")
        }
        Report.write(measurements, asJSON: json)
    }

    private func measure(_ cluster: HandoffCluster, during body: () throws -> Void) throws -> (cpu: Duration, time: Duration) {
        let before = try cluster.usage()
        let time = try ContinuousClock().measure(body)
        return (try cluster.usage().cpu - before.cpu, time)
    }
}
