import PeerCacheEngine
import PeerCacheTestTraits
import PeerCacheTesting
import Testing

@testable import PeerCache
@testable import PeerCacheTestSupport

/// Tests what a new user sees in development mode, and after common mistakes. The peers use the in-memory network.
@Suite(.simulated, .timeLimit(.minutes(1))) struct SetupMistakeTests {
    private let log = RecordedLog()
    private let scope = DevelopmentScope(user: 1, executable: "/src/shop/.build/debug/web")

    private var warnings: [String] { log.lines.filter { $0.hasPrefix("warning") } }

    private func developmentConfiguration(in scope: DevelopmentScope) -> CachePeerConfiguration {
        var configuration = CachePeerConfiguration(cluster: "shop")
        configuration.useDevelopmentAddresses(in: scope)
        configuration.eventLoopGroup = testEventLoopGroup()
        configuration.logger = log.logger
        return configuration
    }

    /// Starts a peer for each configuration, and returns the size of each peer's cluster.
    private func memberCounts(of configurations: [CachePeerConfiguration]) async throws -> [Int?] {
        let peers = try configurations.map { try CachePeer(configuration: $0) }
        for peer in peers {
            try await peer.start()
        }
        try await eventually("all peers are ready") { peers.allSatisfy { $0.readiness.isReady } }
        try await ClusterClock.sleep(for: .seconds(12))
        let counts = peers.map { $0.snapshot().memberCount }
        for peer in peers {
            await peer.stop()
        }
        return counts
    }

    @Test func developmentClusterIncludesOnlyOneUserAndCheckout() async throws {
        let scopes = [
            scope,
            DevelopmentScope(user: 1, executable: "/src/shop/.build/debug/worker"),
            DevelopmentScope(user: 2, executable: "/src/shop/.build/debug/web"),
            DevelopmentScope(user: 1, executable: "/src/copy/.build/debug/web"),
        ]
        let counts = try await memberCounts(of: scopes.map(developmentConfiguration))
        #expect(counts == [2, 2, 1, 1])
        #expect(warnings.isEmpty)
    }

    /// The second peer is configured with the addresses of the development cluster.
    @Test func developmentPeerJoinsAPeerWithoutAScope() async throws {
        let development = developmentConfiguration(in: scope)
        #expect(development.bind.port == 17_600 + Int(publicHash("shop") % 50) * 8)
        var configured = development
        configured.developmentScope = nil
        let counts = try await memberCounts(of: [development, configured])
        #expect(counts == [2, 2])
        #expect(warnings.isEmpty)
    }

    @Test func ninthInstanceIsToldThatAllDevelopmentPortsAreInUse() async throws {
        let peers = try (0..<9).map { _ in try CachePeer(configuration: developmentConfiguration(in: scope)) }
        for peer in peers.dropLast() {
            try await peer.start()
        }
        let error = try await expectError(.addressUnavailable) { try await peers[8].start() }
        #expect(error?.message.contains("Stop an instance") == true)
        for peer in peers {
            await peer.stop()
        }
    }

    @Test func loneObserverIsToldToStartAMember() async throws {
        var configuration = developmentConfiguration(in: scope)
        configuration.role = .observer
        let observer = try CachePeer(configuration: configuration)
        try await observer.start()
        try await ClusterClock.sleep(for: .seconds(12))
        await observer.stop()
        try #require(warnings.count == 1)
        #expect(warnings[0].contains("start one"))
    }

    @Test func explicitDiscoveryEndsTheDevelopmentScope() throws {
        var configuration = try CachePeerConfiguration.fromEnvironment(cluster: "shop", environment: [:])
        #expect(configuration.developmentScope?.directory.isEmpty == false)
        configuration.discovery = .peers(["127.0.0.1:7600"])
        #expect(configuration.developmentScope == nil)
    }

    @Test func bindingAnotherInterfaceEndsTheDevelopmentScope() throws {
        var configuration = try CachePeerConfiguration.fromEnvironment(cluster: "shop", environment: [:])
        configuration.bind.host = "::"
        #expect(configuration.developmentScope == nil)
    }

    @Test(arguments: [".build/release", ".build-release/release"]) func releaseAndDebugBuildsOfACheckoutShareAScope(folder: String) {
        let release = DevelopmentScope(user: 1, executable: "/src/shop/\(folder)/web")
        #expect(release.directory == "/src/shop")
        #expect(release == scope)
    }

    @Test func loneDevelopmentInstanceLogsOnlyInformation() async throws {
        let peer = try CachePeer(configuration: developmentConfiguration(in: scope))
        try await peer.start()
        try await ClusterClock.sleep(for: .seconds(12))
        await peer.stop()
        let alarming = log.lines.filter { !$0.hasPrefix("info") }
        #expect(alarming.isEmpty)
        #expect(log.lines.contains { $0.contains("only instance") })
    }

    /// The neighbor stands for another program whose name leads to the same ports.
    @Test func loneInstanceBesideAnotherClusterLogsOnlyInformation() async throws {
        var configuration = developmentConfiguration(in: scope)
        let peer = try CachePeer(configuration: configuration)
        configuration.cluster = "blog"
        let neighbor = try CachePeer(configuration: configuration)
        try await peer.start()
        try await neighbor.start()
        try await ClusterClock.sleep(for: .seconds(12))
        await peer.stop()
        await neighbor.stop()
        #expect(warnings.isEmpty)
        #expect(log.lines.contains { $0.contains("only instance") })
    }

    @Test func startingTwiceAdvisesRemovingOneCall() async throws {
        let peer = try CachePeer(configuration: testConfiguration())
        try await peer.start()
        let whileRunning = try await expectError(.alreadyRunning) { try await peer.run() }
        #expect(whileRunning?.message.contains("remove the call to start()") == true)
        await peer.stop()
        let afterStop = try await expectError(.alreadyRunning) { try await peer.run() }
        #expect(afterStop?.message.contains("Create a new CachePeer") == true)
    }
}
