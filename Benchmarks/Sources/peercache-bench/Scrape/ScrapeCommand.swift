import ArgumentParser
import Foundation
import Logging
import NIOCore
import NIOPosix
import PeerCache

/// Measures the cost of serving the metrics and the admin page on a peer with many caches in a large cluster.
struct ScrapeCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "scrape",
        abstract: "Measures the latency and process CPU time of a request for /metrics and for the admin page.",
        discussion: "All peers are in this process. Their idle CPU usage is measured first and subtracted."
    )

    @Flag(help: "Print each result as one line of JSON.") var json = false
    @Option(help: "Number of peers in the cluster.") var peers = 50
    @Option(help: "Number of caches on the scraped peer.") var caches = 100
    @Option(help: "Requests of each kind.") var requests = 30

    func run() async throws {
        var running: [Task<Void, any Error>] = []
        defer {
            for task in running {
                task.cancel()
            }
        }
        var first: CachePeer?
        for _ in 0..<peers {
            var configuration = CachePeerConfiguration(cluster: "bench")
            configuration.bind = .init(host: "127.0.0.1", port: 0)
            configuration.discovery = first?.address.map { .peers([$0]) } ?? .none
            configuration.memory = first == nil ? .megabytes(64) : .megabytes(2)
            configuration.leaveGrace = .zero
            configuration.logger.logLevel = .critical
            if first == nil {
                configuration.admin = .init(port: 0)
            }
            let peer = try CachePeer(configuration: configuration)
            running.append(Task { try await peer.run() })
            while peer.address == nil {
                try await Task.sleep(for: .milliseconds(5))
            }
            first = first ?? peer
        }
        guard let first, let port = first.adminAddress?.split(separator: ":").last.flatMap({ Int($0) }) else { return }
        for number in 0..<caches {
            let cache = first.cache("cache-\(number)", key: Int.self, value: String.self, options: .reloadable(copies: 1))
            for key in 0..<20 {
                try? await cache.set(key, "value")
            }
        }
        while first.snapshot().memberCount < peers || !first.readiness.isReady {
            try await Task.sleep(for: .milliseconds(100))
        }
        try await Task.sleep(for: .seconds(3))

        var measurements = Measurements()
        let idle = try await cpuSeconds { try await Task.sleep(for: .seconds(5)) } / 5
        for path in ["/metrics", "/"] {
            var bytes = 0
            let startedAt = ContinuousClock.now
            let used = try await cpuSeconds {
                for _ in 0..<requests {
                    let start = ContinuousClock.now
                    bytes = try await fetch(port, path)
                    measurements.add("scrape.\(path).time", (ContinuousClock.now - start) / .milliseconds(1), "ms")
                    // The admin page queries the other peers at most once per second. Wait, so that each measured request triggers a query.
                    if path == "/" {
                        try await Task.sleep(for: .milliseconds(1100))
                    }
                }
            }
            let seconds = (ContinuousClock.now - startedAt) / .seconds(1)
            measurements.add("scrape.\(path).processor", (used - idle * seconds) / Double(requests) * 1000, "ms")
            measurements.add("scrape.\(path).size", Double(bytes) / 1000, "kB")
        }
        Report.write(measurements, asJSON: json)
    }

    /// Returns the CPU time, in seconds, that the process used while `body` ran.
    private func cpuSeconds(_ body: () async throws -> Void) async throws -> Double {
        func now() -> Double {
            var time = timespec()
            clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &time)
            return Double(time.tv_sec) + Double(time.tv_nsec) / 1e9
        }
        let before = now()
        try await body()
        return now() - before
    }

    /// Sends a GET request and returns the size of the response in bytes.
    private func fetch(_ port: Int, _ path: String) async throws -> Int {
        let counter = Counter()
        let channel = try await ClientBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .channelInitializer { $0.pipeline.addHandler(counter) }
            .connect(host: "127.0.0.1", port: port).get()
        try await channel.writeAndFlush(ByteBuffer(string: "GET \(path) HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n"))
        try await channel.closeFuture.get()
        return counter.bytes
    }

    /// Counts the received bytes. `@unchecked Sendable` is safe because the count is read only after the channel has closed.
    private final class Counter: ChannelInboundHandler, @unchecked Sendable {
        typealias InboundIn = ByteBuffer
        var bytes = 0

        func channelRead(context: ChannelHandlerContext, data: NIOAny) {
            bytes += unwrapInboundIn(data).readableBytes
        }
    }
}
