import Logging
import PeerCache
import PeerCacheCoordination
import PeerCacheTestTraits
import ServiceLifecycle
import Testing
import UnixSignals

/// Runs the samples of the pages on starting, stopping and settings.
@Suite(.realTime, .timeLimit(.minutes(2))) struct LifecycleSampleTests {
    private struct Database {
        let cleanups = AsyncStream.makeStream(of: Void.self)

        func deleteExpiredCarts() async throws {
            cleanups.continuation.yield()
        }
    }

    private struct FailingServer: Service {
        struct Failure: Error {}

        let peer: CachePeer

        func run() async throws {
            // The call waits until the peer runs.
            try await peer.cache("visits", key: String.self, value: Int.self, options: .cacheOnly()).set("home", 1)
            throw Failure()
        }
    }

    /// Reports whether it was stopped by a graceful shutdown, and not by cancellation.
    private struct ShutdownObserver: Service {
        let stops = AsyncStream.makeStream(of: Bool.self)

        func run() async {
            let wasGraceful = (try? await gracefulShutdown()) != nil
            stops.continuation.yield(wasGraceful)
        }
    }

    /// Makes a peer run alone on a free loopback port.
    private func isolate(_ configuration: inout CachePeerConfiguration) {
        configuration.bind = .init(host: "127.0.0.1", port: 0)
        configuration.discovery = .none
        configuration.requestTimeout = .seconds(60)
        configuration.leaveGrace = .zero
        configuration.logger.logLevel = .critical
    }

    private func makeServer() throws -> CacheProcess {
        try CacheProcess(cluster: "shop", mode: .server, environment: [:], configure: isolate)
    }

    @Test func cachesWorkBetweenStartAndStop() async throws {
        let process = try CacheProcess(cluster: "shop")
        // Register the caches and add the services here.
        let visits = process.peer.cache("visits", key: String.self, value: Int.self, options: .cacheOnly())
        try await process.start()  // Returns once the peer is listening. Throws if its port is in use, for example.
        // Serve requests. At shutdown, stop the web server first.
        try await visits.set("home", 1)
        #expect(try await visits.get("home") == 1)
        await process.stop()  // Returns once the other instances have taken over this instance's values.
        // Close the database client last.
    }

    @Test func addedSingletonRunsInAServer() async throws {
        let database = Database()
        let process = try makeServer()
        let cleanup = process.peer.singleton("cleanup") {
            while true {
                try await database.deleteExpiredCarts()
                try await Task.sleep(for: .minutes(1))
            }
        }
        process.add(cleanup)

        try await process.start()
        var cleanups = database.cleanups.stream.makeAsyncIterator()
        #expect(await cleanups.next() != nil)
        await process.stop()
    }

    @Test func closureChangesTheSettings() async throws {
        let process = try CacheProcess(cluster: "shop") { configuration in
            configuration.memory = .megabytes(256)
            configuration.handOverTimeout = .seconds(40)
        }
        #expect(process.peer.snapshot().storeBytesMax > 128 << 20)
        await process.stop()
    }

    @Test func testRunnerIsDetectedWhateverItsArguments() async throws {
        let process = try CacheProcess(cluster: "shop", mode: .detect(arguments: CommandLine.arguments))
        #expect(process.mode == .test)
        await process.stop()
    }

    /// The process is not started, so it opens no connection.
    @Test func commandRunsNoAddedService() throws {
        let process = try CacheProcess(cluster: "shop", mode: .command)
        process.add(ShutdownObserver())
        #expect(process.services.count == 1)
    }

    @Test func addressesAndSecretInCodeAreAValidConfiguration() async throws {
        let secret = String(repeating: "0123456789abcdef", count: 4)
        var configured: CachePeerConfiguration?
        let process = try CacheProcess(cluster: "shop") { configuration in
            configuration.bind = .init(host: "::", port: 7600)
            configuration.discovery = .dns("shop.internal", port: 7600)
            configuration.security = .sharedSecret(secret)
            configured = configuration
        }
        await process.stop()

        // A test resets these settings, so validate them in a peer that is never started.
        var configuration = try #require(configured)
        #expect(throws: Never.self) { try CachePeer(configuration: configuration) }
        configuration.security = nil
        #expect(throws: PeerCacheError.self) { try CachePeer(configuration: configuration) }
    }

    @Test func closureCannotSupplyTheSecretForAnAddressVariable() {
        #expect(throws: PeerCacheError.self) {
            try CacheProcess(cluster: "shop", mode: .server, environment: ["PEERCACHE_DNS": "shop.internal:7600"]) { configuration in
                configuration.security = .sharedSecret(String(repeating: "0123456789abcdef", count: 4))
            }
        }
    }

    @Test func variablesOfTheProductionChecklistAreComplete() throws {
        let environment = [
            "PEERCACHE_DNS": "shop.internal:7600",
            "PEERCACHE_SECRET": String(repeating: "0123456789abcdef", count: 4),
            "PEERCACHE_MEMORY": "256MB",
            "PEERCACHE_MINIMUM_PEERS": "2",
            "PEERCACHE_ADMIN": "[::]:7601",
            "PEERCACHE_ADMIN_TOKEN": String(repeating: "fedcba9876543210", count: 2),
        ]
        _ = try CacheProcess(cluster: "shop", mode: .server, environment: environment) { configuration in
            #expect(configuration.bind == .init(host: "::", port: 7600))
            #expect(configuration.memory == .megabytes(256))
            #expect(configuration.minimumPeers == 2)
        }
    }

    private func checkGracefulStop(_ run: (CacheProcess, any Service) async throws -> Void) async throws {
        let process = try makeServer()
        let observer = ShutdownObserver()
        process.add(observer)

        await #expect(throws: FailingServer.Failure.self) { try await run(process, FailingServer(peer: process.peer)) }
        var stops = observer.stops.stream.makeAsyncIterator()
        #expect(await stops.next() == true)
    }

    @Test func servicesStopGracefullyIfTheWebServerThrows() async throws {
        func run(_ process: CacheProcess, _ webServer: any Service, until signals: [UnixSignal] = [.sigterm, .sigint]) async throws {
            let services = (process.services + [webServer]).map {  // The peer comes first, so it stops last.
                ServiceGroupConfiguration.ServiceConfiguration(
                    service: $0,
                    successTerminationBehavior: .gracefullyShutdownGroup,
                    failureTerminationBehavior: .gracefullyShutdownGroup
                )
            }
            let logger = Logger(label: "shop")
            try await ServiceGroup(configuration: .init(services: services, gracefulShutdownSignals: signals, logger: logger)).run()
        }

        // The test runner keeps its own signal handlers.
        try await checkGracefulStop { try await run($0, $1, until: []) }
    }

    @Test func peerRunsWithoutAProcess() async throws {
        var configuration = try CachePeerConfiguration.fromEnvironment(cluster: "shop")
        configuration.memory = .megabytes(256)
        isolate(&configuration)
        let peer = try CachePeer(configuration: configuration)
        // Register the caches here.
        let visits = peer.cache("visits", key: String.self, value: Int.self, options: .cacheOnly())
        try await peer.start()
        // Use the caches.
        try await visits.set("home", 1)
        #expect(try await visits.get("home") == 1)
        await peer.stop()
    }
}
