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

    /// All of these peers get the same ports, as if the hashes of their scopes had collided.
    private func developmentPeer(in scope: DevelopmentScope) throws -> CachePeer {
        var configuration = CachePeerConfiguration.development(cluster: "shop")
        configuration.developmentScope = scope
        configuration.eventLoopGroup = testEventLoopGroup()
        configuration.logger = log.logger
        return try CachePeer(configuration: configuration)
    }

    @Test func developmentClusterIncludesOnlyOneUserAndCheckout() async throws {
        let scopes = [
            scope,
            DevelopmentScope(user: 1, executable: "/src/shop/.build/release/worker"),
            DevelopmentScope(user: 2, executable: "/src/shop/.build/debug/web"),
            DevelopmentScope(user: 1, executable: "/src/copy/.build/debug/web"),
        ]
        let peers = try scopes.map { try developmentPeer(in: $0) }
        for peer in peers {
            try await peer.start()
        }
        try await eventually("all peers are ready") { peers.allSatisfy { $0.readiness.isReady } }
        try await ClusterClock.sleep(for: .seconds(3))
        let memberCounts = peers.map { $0.snapshot().memberCount }
        #expect(memberCounts == [2, 2, 1, 1])
        #expect(warnings.isEmpty)
        for peer in peers {
            await peer.stop()
        }
    }

    @Test func explicitDiscoveryEndsTheDevelopmentScope() {
        var configuration = CachePeerConfiguration.development(cluster: "shop")
        #expect(configuration.handshakeClusterName != "shop")
        #expect(configuration.developmentScope?.directory.isEmpty == false)
        configuration.discovery = .peers(["127.0.0.1:7600"])
        #expect(configuration.handshakeClusterName == "shop")
    }

    @Test func bindingAnotherInterfaceEndsTheDevelopmentScope() {
        var configuration = CachePeerConfiguration.development(cluster: "shop")
        configuration.bind.host = "::"
        #expect(configuration.handshakeClusterName == "shop")
    }

    /// The expected name and port are those of 2917800d.
    @Test func installedReleaseBuildJoinsEarlierReleases() {
        let installed = DevelopmentScope(user: 1, executable: "/srv/shop/releases/2/web")
        let releasedPort = 17_600 + Int(publicHash("shop") % 50) * 8
        var configuration = CachePeerConfiguration(cluster: "shop")
        configuration.useDevelopmentAddresses(in: installed, isReleaseBuild: true)
        #expect(configuration.handshakeClusterName == "shop")
        #expect(configuration.bind.port == releasedPort)
        configuration.useDevelopmentAddresses(in: installed, isReleaseBuild: false)
        #expect(configuration.handshakeClusterName != "shop")
    }

    @Test func releaseBuildInACheckoutIsKeptApart() {
        let file: String = #filePath
        let root = file.split(whereSeparator: { $0 == "/" }).dropLast(4).joined(separator: "/")
        let checkout = DevelopmentScope(user: 1, executable: "/\(root)/.build/release/web")
        var configuration = CachePeerConfiguration(cluster: "shop")
        configuration.useDevelopmentAddresses(in: checkout, isReleaseBuild: true)
        #expect(configuration.handshakeClusterName != "shop")
    }

    @Test func loneDevelopmentInstanceLogsOnlyInformation() async throws {
        let peer = try developmentPeer(in: scope)
        try await peer.start()
        try await ClusterClock.sleep(for: .seconds(12))
        await peer.stop()
        let alarming = log.lines.filter { !$0.hasPrefix("info") }
        #expect(alarming.isEmpty)
        #expect(log.lines.contains { $0.contains("only instance") })
    }

    /// The neighbor stands for another program whose name leads to the same ports.
    @Test func loneInstalledReleaseBuildLogsOnlyInformation() async throws {
        let installed = DevelopmentScope(user: 1, executable: "/srv/shop/releases/2/web")
        var configuration = CachePeerConfiguration(cluster: "shop")
        configuration.useDevelopmentAddresses(in: installed, isReleaseBuild: true)
        configuration.eventLoopGroup = testEventLoopGroup()
        configuration.logger = log.logger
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

    @Test func ignoredCacheOptionsAreReportedOnce() throws {
        let peer = try CachePeer.alone { $0.logger = log.logger }
        for seconds in 1...3 {
            _ = peer.cache("users", key: Int.self, value: Int.self, options: .init(ttl: .seconds(seconds)))
        }
        try #require(warnings.count == 1)
        #expect(warnings[0].contains("ttl"))
        #expect(!warnings[0].contains("copies"))
    }

    @Test func ignoredLoaderIsReported() throws {
        let peer = try CachePeer.alone { $0.logger = log.logger }
        _ = peer.cache("users", key: Int.self, value: Int.self)
        _ = peer.cache("users", key: Int.self, value: Int.self) { key in key }
        try #require(warnings.count == 1)
        #expect(warnings[0].contains("loader"))
    }

    @Test func registrationThatLosesNoSettingIsNotReported() throws {
        let peer = try CachePeer.alone { $0.logger = log.logger }
        for seconds in 1...2 {
            _ = peer.cache("users", key: Int.self, value: Int.self, options: .init(ttl: .minutes(5))) { key in key }
            _ = SessionStore(peer, options: .sessions(ttl: .seconds(seconds)))
        }
        _ = peer.cache("users", key: Int.self, value: Int.self)
        #expect(warnings.isEmpty)
    }
}
