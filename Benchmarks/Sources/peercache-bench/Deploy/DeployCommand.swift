import ArgumentParser
import Foundation
import PeerCache
import Synchronization

/// Measures how a deploy, a crash or a new instance affects the clients of a running cluster.
struct DeployCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "deploy",
        abstract: "Measures loader calls, hit ratio and latency while processes are restarted, killed and added under load.",
        discussion: """
            Processes on loopback store the keys. This process stores none and reads all of them at random.

            `rolling` sends SIGTERM to each process in turn, starts a replacement, and waits until all are ready. `hasty` does the same \
            with SIGKILL and without waiting, for comparison. `kill` kills one process. `join` adds one. `second` adds a second process \
            to a single one.

            Loads are a percentage of the stored keys or, for `join` and `second`, of the keys that move. `drop` is how far the hit \
            ratio of the worst second falls below 100 %.
            """
    )

    @Flag(help: "Print each result as one line of JSON.") var json = false
    @Option(help: "Number of rounds. Results are medians.") var rounds = 1
    @Option(help: "Number of processes that store keys.") var peers = 5
    @Option(help: "Keys.") var keys = 100_000
    @Option(help: "Reads per second.") var rate = 5_000
    @Option(help: "Scenarios to run: any of rolling,hasty,kill,join,second.") var parts = "rolling,hasty,kill,join,second"
    @OptionGroup var cluster: DeployCluster

    func validate() throws {
        guard peers >= 3, keys >= 1, rate >= 100, rounds >= 1 else {
            throw ValidationError("--peers must be at least 3, --rate at least 100, and --keys and --rounds at least 1")
        }
    }

    func run() async throws {
        Machine.write(asJSON: json)
        var measurements = Measurements()
        for _ in 0..<rounds {
            for part in parts.split(separator: ",") {
                Report.progress("\(part)")
                try await measure(String(part), &measurements)
            }
        }
        Report.write(measurements, asJSON: json)
    }

    private func measure(_ part: String, _ measurements: inout Measurements) async throws {
        let log = LoadLog()
        var children: [DeployChild] = []
        defer {
            for child in children {
                child.killAtOnce()
            }
        }
        let first = part == "second" ? 1 : part == "join" ? peers - 1 : peers
        for _ in 0..<first {
            children.append(try DeployChild(seeds: children.first.map { [$0.address] } ?? [], cluster, log))
        }
        let peer = try CachePeer(configuration: cluster.configuration(seeds: [children[0].address], weight: 0))
        let cache = cluster.cache(of: peer) { log.add(1) }
        let running = Task { try await peer.run() }
        defer { running.cancel() }
        try await ready(children)
        try await fill(cache)
        try await ready(children)
        let before = log.total
        let load = DeployLoad(cache, keys: keys, rate: rate)
        let reading = Task { await load.run() }
        try await Task.sleep(for: .seconds(2))
        load.mark()
        switch part {
        case "rolling", "hasty":
            for _ in 0..<peers {
                let old = children.removeFirst()
                if part == "rolling" {
                    old.terminate()
                } else {
                    old.killAtOnce()
                }
                children.append(try DeployChild(seeds: children.map(\.address), cluster, log))
                if part == "rolling" {
                    try await ready(children)
                } else {
                    try await Task.sleep(for: .seconds(2))
                }
            }
        case "kill":
            children.remove(at: peers / 2).killAtOnce()
        default:
            children.append(try DeployChild(seeds: [children[0].address], cluster, log))
        }
        try await ready(children)
        try await Task.sleep(for: .seconds(3))
        load.stop()
        await reading.value
        let base = first < children.count ? keys / children.count : keys
        measurements.add("deploy.\(part).loads", 100 * Double(log.total - before) / Double(base), "%")
        measurements.add("deploy.\(part).drop", 100 * load.worst(log), "pp")
        measurements.add("deploy.\(part).failed", Double(load.failures), "reads")
        measurements.add("deploy.\(part).p99", load.recorder.microseconds(99) / 1000, "ms")
        measurements.add("deploy.\(part).longest", load.recorder.microseconds(100) / 1000, "ms")
        measurements.add("deploy.\(part).p99.firstSecond", load.firstSecond.microseconds(99) / 1000, "ms")
    }

    private func ready(_ children: [DeployChild]) async throws {
        let end = Clock.nanoseconds + 60_000_000_000
        while !children.allSatisfy({ $0.isReady(members: children.count) }) {
            guard Clock.nanoseconds < end else {
                throw ValidationError("not ready within 60 s: \(children.map(\.description).joined(separator: ", "))")
            }
            try await Task.sleep(for: .milliseconds(20))
        }
    }

    private func fill(_ cache: Cache<Int, String>) async throws {
        try await withThrowingTaskGroup(of: Void.self) { group in
            for start in 0..<64 {
                group.addTask { [keys, cluster] in
                    for key in stride(from: start, to: keys, by: 64) {
                        try await cache.set(key, cluster.value)
                    }
                }
            }
            try await group.waitForAll()
        }
    }
}
