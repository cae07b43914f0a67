import ArgumentParser
import Foundation
import NIOPosix
import PeerCache

/// Runs the same load as ``ClusterCommand``, but against an external cluster.
struct LoadCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "load",
        abstract: "Runs gets and sets against a running cluster as an observer, which is a client that stores no keys.",
        discussion: """
            The cluster's peers must have registered a cache with string keys and byte buffer values: peer.cache("bench", key: \
            String.self, value: ByteBuffer.self, options: .reloadable(ttl: .hours(24))). The benchmark overwrites the keys \
            key:0000000000000 and so on. It sets all keys first unless you pass --no-fill. This process has no loader, so a key that \
            the cluster neither stores nor can load counts as absent.
            """
    )

    @Option(help: "A seed peer's address as host:port. Can be repeated. The other peers are discovered.") var target: [String] = []
    @Option(help: "The cluster's name.") var cluster: String
    @Option(help: "The cache's name.") var cache = "bench"
    @Option(help: "The cluster's shared secret. Prefer setting \(BenchPeer.secretVariable). Without either, security is off.")
    var secret: String?
    @Flag(help: "Do not set the keys first.") var noFill = false
    @OptionGroup var options: HarnessOptions

    /// The time to wait for the cluster's first response.
    private static let connectTimeoutSeconds = 10

    func validate() throws {
        guard !target.isEmpty else {
            throw ValidationError("--target is missing: give the address of a peer as host:port")
        }
        for address in target {
            let port = address.split(separator: ":").last.flatMap { UInt16($0) }
            guard address.contains(":"), let port, port > 0 else {
                throw ValidationError("--target \(address) is invalid; use host:port, with an IPv6 address in brackets")
            }
        }
    }

    func run() async throws {
        Machine.write(asJSON: options.json)
        var settings = BenchPeer.Settings()
        settings.cluster = cluster
        settings.cache = cache
        settings.role = .observer
        settings.seeds = target
        settings.secret = secret ?? ProcessInfo.processInfo.environment[BenchPeer.secretVariable]
        settings.memoryMegabytes = options.buffersMegabytes
        settings.options = .reloadable(nearFor: options.near ? nil : .zero)
        let observer = try BenchPeer(settings, on: MultiThreadedEventLoopGroup(numberOfThreads: options.loops))
        let running = Task { try await observer.peer.run() }
        let outcome: Result<Void, any Error>
        do {
            try await waitForCluster(observer)
            outcome = .success(try await measure(observer))
        } catch {
            outcome = .failure(error)
        }
        running.cancel()
        _ = try? await running.value
        try outcome.get()
    }

    private func waitForCluster(_ observer: BenchPeer) async throws {
        do {
            try await waitUntil("", seconds: Self.connectTimeoutSeconds) {
                observer.peer.readiness.isReady && observer.peer.snapshot().memberCount > 0
            }
        } catch is ValidationError {
            throw ValidationError(
                "no peer of cluster \"\(cluster)\" responded at \(target.joined(separator: ", ")) within \(Self.connectTimeoutSeconds) s: "
                    + "check the address, --cluster and the secret"
            )
        }
        try await Task.sleep(for: .seconds(1))  // Allow time to discover all peers.
        // Call `set` to check that the peers have registered the cache. If they have not, `set` throws, whereas `get` would just miss.
        if options.readRatio < 1 || !noFill {
            do {
                try await observer.cache.set(Workload.key(0), options.value)
            } catch let error as PeerCacheError
                where error.code == .incompatibleCache
            {
                throw ValidationError("cache \"\(cache)\" cannot be used: \(error.message)")
            }
        }
        Report.progress("\(observer.peer.snapshot().memberCount) peers store the keys; \(options.callers) callers")
    }

    private func measure(_ observer: BenchPeer) async throws {
        let load = try options.load([observer.cache])
        if !noFill {
            try await observer.cache.fill(load.keys, load.value)
        }
        if options.warmup > 0 {
            _ = await load.run(callers: options.callers, seconds: options.warmup, printsProgress: false)
        }
        let before = ReadSources([observer])
        let result = await load.run(callers: options.callers, seconds: options.seconds, printsProgress: true)
        var measurements = Measurements()
        measurements.add("load", result)
        ReadSources([observer]).add(since: before, "load", into: &measurements)
        Report.write(measurements, asJSON: options.json)
        if let failure = result.failure {
            Report.progress("\(result.failed) operations failed, for example: \(failure)")
        }
    }
}
