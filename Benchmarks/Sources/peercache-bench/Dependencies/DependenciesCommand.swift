import ArgumentParser
import Foundation
import NIOCore
import PeerCache

/// Measures what a dependent cache adds to the cost of invalidating its input.
struct DependenciesCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "dependencies",
        abstract: "Measures the CPU time and the latency of invalidations in a cache that has a dependent cache.",
        discussion: """
            Runs the peers in this process, on loopback and with encryption. Each peer starts its share of the invalidations at a fixed \
            rate. cores is the CPU usage of the process divided by the number of peers, and includes the callers. Before each round, \
            every key gets a page that is built from five keys. The baseline is a cache without dependents.

            Keep the rate well below what the machine can sustain. Otherwise, the latency is mostly time spent waiting for a core.
            """
    )

    @Flag(help: "Print each result as one line of JSON.") var json = false
    @Option(help: "Number of peers.") var peers = 5
    @Option(help: "Invalidations per second, for all peers together.") var rate = 200
    @Option(help: "Rounds. Results are medians.") var rounds = 3
    @Option(help: "Seconds per measurement in each round.") var seconds = 5
    @Option(help: "Keys.") var keys = 1_000

    private typealias Strings = Cache<Int, String>
    private static let callersPerPeer = 50

    func validate() throws {
        guard 1...50 ~= peers, rate >= 1, rounds >= 1, 1...3_600 ~= seconds, keys >= 1 else {
            throw ValidationError("--peers must be 1...50, --seconds must be 1...3600, and --rate, --rounds and --keys must be positive")
        }
    }

    func run() async throws {
        Machine.write(peers: [:], asJSON: json)
        let cluster = try await LocalCluster(peers: peers, loops: peers, .init(secret: BenchPeer.randomSecret(), memoryMegabytes: 64))
        var measurements = Measurements()
        do {
            try await measure(cluster.peers.map(\.peer), into: &measurements)
        } catch {
            await cluster.stop()
            throw error
        }
        await cluster.stop()
        Report.write(measurements, asJSON: json)
    }

    private func measure(_ peers: [CachePeer], into measurements: inout Measurements) async throws {
        let plain = peers.map { $0.cache("plain", key: Int.self, value: String.self, options: .reloadable()) }
        let products = peers.map { $0.cache("products", key: Int.self, value: String.self, options: .reloadable()) { "product \($0)" } }
        let pages = zip(peers, products).map { peer, products -> Cache<Int, String> in
            var options = CacheOptions.reloadable()
            options.dependsOn = [products]
            return peer.cache("pages", key: Int.self, value: String.self, options: options) { key in
                try await products.getMany(key..<key + 5).values.joined()
            }
        }
        try await waitUntil("the peers are ready") { peers.allSatisfy(\.readiness.isReady) }
        for round in 1...rounds {
            Report.progress("dependencies: round \(round) of \(rounds)")
            for first in stride(from: 0, to: keys, by: 1_000) {
                _ = try await pages[0].getMany(first..<min(keys, first + 1_000))
            }
            let baseline = try await invalidate(plain)
            let own = try await invalidate(products)
            guard try await pages[0].getIfPresent(0) == nil, peers.allSatisfy({ $0.snapshot().invalidationsWaiting == 0 }) else {
                throw ValidationError("the invalidations have not removed the pages")
            }
            measurements.add("dependencies.cores", own.cores, "cores", peer: ("no dependents", baseline.cores))
            measurements.add("dependencies.rate", own.rate, "/s", peer: ("no dependents", baseline.rate))
            measurements.add("dependencies.latency", own.milliseconds, "ms", peer: ("no dependents", baseline.milliseconds))
        }
    }

    /// Returns the cores per peer, the rate that was reached, and the mean latency.
    private func invalidate(_ caches: [Strings]) async throws -> (cores: Double, rate: Double, milliseconds: Double) {
        let callers = caches.count * Self.callersPerPeer
        let count = rate * seconds
        let start = ContinuousClock.now
        let processor = try Clock.processNanoseconds(of: [getpid()])
        let waited = try await withThrowingTaskGroup(of: Duration.self) { [rate, keys] group in
            for caller in 0..<callers {
                group.addTask {
                    var waited = Duration.zero
                    for number in stride(from: caller, to: count, by: callers) {
                        try await Task.sleep(until: start + .seconds(number) / rate)
                        waited += await ContinuousClock().measure { await caches[caller % caches.count].invalidate(number % keys) }
                    }
                    return waited
                }
            }
            return try await group.reduce(.zero, +)
        }
        let elapsed = (ContinuousClock.now - start) / .seconds(1)
        let used = Double(try Clock.processNanoseconds(of: [getpid()]) - processor) / 1e9
        return (used / elapsed / Double(caches.count), Double(count) / elapsed, waited / .milliseconds(1) / Double(count))
    }
}
