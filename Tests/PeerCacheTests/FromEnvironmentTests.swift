import Foundation
import PeerCacheTestTraits
import Testing

@testable import PeerCache
@testable import PeerCacheTestSupport

/// Tests `CachePeerConfiguration.fromEnvironment`. The peers use the in-memory network, so the tests open no ports.
@Suite(.simulated, .timeLimit(.minutes(1))) struct FromEnvironmentTests {
    private static let secret = "0123456789abcdef0123456789abcdef"
    private let log = RecordedLog()

    /// Reads variables whose names are given without the `PEERCACHE_` prefix.
    private func read(_ variables: [String: String], build: BuildKind = .development) throws -> CachePeerConfiguration {
        let environment = Dictionary(uniqueKeysWithValues: variables.map { ("PEERCACHE_" + $0.key, $0.value) })
        var configuration = try CachePeerConfiguration(
            cluster: "shop",
            environment: environment,
            logger: log.logger,
            build: build
        )
        configuration.eventLoopGroup = testEventLoopGroup()
        return configuration
    }

    private func message(_ variables: [String: String]) throws -> String {
        let error = try #require(throws: PeerCacheError.self) { try read(variables) }
        #expect(error.code == .invalidConfiguration)
        return error.message
    }

    @Test(arguments: ["observer", "Observer", "proxy"]) func observerRoleHasTheManualsNameToo(role: String) throws {
        #expect(try read(["DNS": "shop.internal:7600", "SECRET": Self.secret, "ROLE": role]).role == .observer)
    }

    private func expectOneCluster(_ configurations: [CachePeerConfiguration]) async throws {
        let peers = try configurations.map { try CachePeer(configuration: $0) }
        let caches = peers.map { $0.cache("numbers", key: Int.self, value: Int.self, options: .reloadable()) }
        for peer in peers {
            try await peer.start()
        }
        try await eventually("all peers have joined") {
            peers.allSatisfy { $0.readiness.isReady && $0.snapshot().memberCount == peers.count }
        }
        try await caches[0].set(1, 42)
        for cache in caches {
            try await cache.expect(1, 42)
        }
        for peer in peers {
            await peer.stop()
        }
    }

    @Test func withoutVariablesInstancesOnOneMachineFindEachOther() async throws {
        try await expectOneCluster([read([:]), read(["DNS": "", "SECRET": ""]), read(["MEMORY": "32MB"])])
    }

    @Test func instancesWithPeersAndSecretFindEachOther() async throws {
        let shared = ["PEERS": "127.0.0.1:7600,127.0.0.1:7601", "SECRET": Self.secret]
        try await expectOneCluster([7600, 7601].map { try read(shared.merging(["BIND": "127.0.0.1:\($0)"]) { $1 }) })
    }

    @Test func developmentModeKeepsTheOtherSettings() throws {
        let variables = ["PEERCACHE_CLUSTER": "staging", "PEERCACHE_MEMORY": "128MB", "PEERCACHE_ADMIN": "127.0.0.1:8180"]
        let found = try CachePeerConfiguration.fromEnvironment(cluster: "shop", environment: variables)
        #expect(found.cluster == "staging")
        #expect(found.memory == .megabytes(128))
        #expect(found.admin == .init(port: 8180))
        #expect(try found.bind == CachePeerConfiguration.fromEnvironment(cluster: "staging", environment: [:]).bind)
        #expect(found.security == nil)
        #expect(try CachePeerConfiguration.fromEnvironment(cluster: "shop", environment: [:]).cluster == "shop")
    }

    @Test func onlyAReleaseBuildInDevelopmentModeWarns() async throws {
        func warningCount(_ configuration: CachePeerConfiguration) async throws -> Int {
            let before = log.lines.count
            let peer = try CachePeer(configuration: configuration)
            try await peer.start()
            await peer.stop()
            return log.lines.dropFirst(before).count { $0.hasPrefix("warning Release build is in development mode") }
        }
        #expect(try await warningCount(read([:], build: .releaseInCheckout)) == 1)
        #expect(try await warningCount(read([:], build: .development)) == 0)
        #expect(try await warningCount(read(["BIND": "127.0.0.1:7600", "PEERS": "127.0.0.1:7600"], build: .releaseInCheckout)) == 0)
        var overridden = try read([:], build: .releaseInCheckout)
        overridden.discovery = .none
        #expect(try await warningCount(overridden) == 0)
    }

    @Test func portChosenInCodeHasNoFallback() async throws {
        var configuration = try read([:])
        configuration.bind.port = 7600
        try await withRunningPeer(configuration) { _ in
            let error = try await expectError(.addressUnavailable) { try await CachePeer(configuration: configuration).start() }
            #expect(error?.message.contains("PEERCACHE_BIND") == true)
        }
    }

    @Test(arguments: [
        ("DNS", "shop.internal:7600", 7600), ("DNS", "shop.internal:7700", 7700), ("DNS", "_cache._tcp.shop", 7600),
        ("PEERS", "10.0.0.1:7700, 10.0.0.2:7700", 7700), ("PEERS", "10.0.0.1:7700,10.0.0.2:7701", 7600),
    ])
    func productionListensOnThePortOfItsPeers(name: String, value: String, port: Int) throws {
        let found = try read([name: value, "SECRET": Self.secret])
        #expect(found.bind == .init(host: "::", port: port))
        #expect(found.fallbackPortCount == 0)
        #expect(found.security?.kind == .sharedSecret(Self.secret, accepting: []))
        _ = try CachePeer(configuration: found)
        #expect(try read([name: value, "SECRET": Self.secret, "BIND": "0.0.0.0:1"]).bind == .init(host: "0.0.0.0", port: 1))
    }

    @Test(arguments: [
        (["DNS": "shop.internal:7600"], true, false), (["PEERS": "10.0.0.1:7600", "SECRET": ""], true, false),
        (["DNS": "shop.internal:7600", "ROLE": "proxy"], true, false), (["SECRET": secret], false, true),
        (["BIND": "[::]:7600"], true, true), (["ADVERTISE": "10.0.0.1:7600"], true, true), (["BIND": "127.0.0.1:7600"], false, true),
        (["REGION": "eu", "OTHER_REGION": "us=10.1.0.1:7600"], true, true),
        (["TLS_CERTIFICATE": "/c", "TLS_KEY": "/k", "TLS_ROOTS": "/r", "TLS_NAMES": "n"], false, true),
    ])
    func incompleteProductionSetupSaysWhatToSet(variables: [String: String], lacksSecret: Bool, lacksPeers: Bool) throws {
        let message = try message(variables)
        #expect(message.contains("Set PEERCACHE_SECRET") == lacksSecret, "\(message)")
        #expect(message.contains("Set PEERCACHE_DNS") == lacksPeers, "\(message)")
        #expect(!message.contains(Self.secret))
    }

    @Test func secretIsReadFromAFile() throws {
        let file = FileManager.default.temporaryDirectory.appending(path: "peercache-\(UUID().uuidString)")
        try Data("\(Self.secret)\n".utf8).write(to: file)
        defer { try? FileManager.default.removeItem(at: file) }
        let found = try read(["SECRET_FILE": file.path, "DNS": "shop.internal:7600"])
        #expect(found.security?.kind == .sharedSecret(Self.secret, accepting: []))
        #expect(try message(["SECRET_FILE": file.path]).hasPrefix("PEERCACHE_SECRET_FILE is set, but"))
    }

    @Test func messagesNameTheVariable() async throws {
        #expect(try message(["MEMORY": "lots"]).hasPrefix("PEERCACHE_MEMORY is \"lots\": expected a size"))
        #expect(try message(["ADMIN": "0.0.0.0:7601"]).contains("set PEERCACHE_ADMIN_TOKEN"))
        let peer = try CachePeer(configuration: read(["PEER": "10.0.0.1:7600"]))
        #expect(log.lines.contains { $0.contains("PEERCACHE_PEER; did you mean PEERCACHE_PEERS?") })
        _ = peer.cache("carts", key: Int.self, value: Int.self, options: .strict)
        let error = try await expectError(.invalidConfiguration) { try await peer.start() }
        #expect(error?.message.contains("set PEERCACHE_MINIMUM_PEERS") == true)
    }
}
