import ArgumentParser
import Foundation
import PeerCache

/// Runs an in-process cluster under load to show how a configuration performs on this machine.
struct ClusterCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "cluster",
        abstract: "Runs gets and sets against peers in this process, and reports throughput, latency and where reads were served.",
        discussion: """
            Callers are spread across the peers, so most gets go to another peer. The loader returns a missing key at once. The near \
            cache is off unless you pass --near. reads.* is the percentage of gets by source, where loader means gets that waited for \
            the loader. Progress is written to standard error once per second.
            """
    )

    @Option(help: "Peers.") var peers = 3
    @Option(help: "Copies of each entry.") var copies = 1
    @OptionGroup var options: HarnessOptions

    func validate() throws {
        try options.check(1...64 ~= peers, "--peers", "\(peers)", "1...64")
        try options.check(1...7 ~= copies, "--copies", "\(copies)", "1...7")
    }

    func run() async throws {
        Machine.write(asJSON: options.json)
        var settings = BenchPeer.Settings()
        settings.cache = "cluster"
        settings.secret = (0..<4).map { _ in String(UInt64.random(in: .min ... .max), radix: 16) }.joined(separator: "-")
        settings.memoryMegabytes = options.memoryMegabytes(peers: peers, copies: copies)
        settings.options = .reloadable(copies: copies, nearFor: options.near ? nil : .zero)
        let value = options.value
        let cluster = try await LocalCluster(peers: peers, loops: options.loops, settings) { _ in value }
        let load = try options.load(cluster.peers.map(\.cache))
        Report.progress("\(peers) peers running; \(options.callers) callers")
        if options.warmup > 0 {
            _ = await load.run(callers: options.callers, seconds: options.warmup, printsProgress: false)
        }
        let before = ReadSources(cluster.peers)
        let loadsBefore = cluster.loaderCalls.total
        let result = await load.run(callers: options.callers, seconds: options.seconds, printsProgress: true)
        let loads = cluster.loaderCalls.total - loadsBefore
        var measurements = Measurements()
        measurements.add("cluster", result)
        ReadSources(cluster.peers).add(since: before, "cluster", into: &measurements)
        measurements.add("cluster.loads", Double(loads), "calls")
        await cluster.stop()
        Report.write(measurements, asJSON: options.json)
        if let failure = result.failure {
            Report.progress("\(result.failed) operations failed, for example: \(failure)")
        }
    }
}
