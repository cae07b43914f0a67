import Logging
import NIOCore
import PeerCache
import PeerCacheCoordination
import PeerCacheRedis
import PeerCacheTestTraits
import Testing

@testable import PeerCacheTestSupport

/// Every secret in these tests contains this text.
private let marker = "0123456789-classified"

private struct RegistryWithToken: PeerDiscovery {
    let token = "registry-\(marker)"

    func peers() async throws -> [String] {
        []
    }
}

private struct StoreWithPassword: TierStore {
    let password = "store-\(marker)"

    func connect() async throws -> String {
        "dataset"
    }

    func read(_ keys: [[UInt8]]) async throws -> [[UInt8]?] {
        keys.map { _ in nil }
    }

    func write(_ entries: [TierEntry]) async throws -> [Bool] {
        entries.map { _ in true }
    }
}

/// Finds the secrets that reflection can reach, as text or as bytes.
private struct SecretSearch {
    private(set) var paths: [String] = []
    private var visited: [ObjectIdentifier: AnyObject] = [:]

    mutating func visit(_ value: Any, path: String) {
        if Self.revealsSecret(value) {
            paths.append(path)
            return
        }
        if type(of: value) is AnyClass {
            let object = value as AnyObject
            guard visited.updateValue(object, forKey: ObjectIdentifier(object)) == nil else { return }
        }
        for mirror in sequence(first: Mirror(reflecting: value), next: \.superclassMirror) {
            for child in mirror.children {
                visit(child.value, path: "\(path).\(child.label ?? "element")")
            }
        }
    }

    private static func revealsSecret(_ value: Any) -> Bool {
        switch value {
        case let text as String:
            text.contains(marker)
        case let bytes as [UInt8]:
            bytes.contains(marker.utf8)
        default:
            // An event loop leads to the handlers and buffers of all its connections.
            value is any EventLoopGroup
        }
    }
}

private func expectNoSecret(in subject: Any, sourceLocation: SourceLocation = #_sourceLocation) {
    var search = SecretSearch()
    search.visit(subject, path: "\(type(of: subject))")
    let paths = search.paths
    guard paths.isEmpty else {
        Issue.record("Reflection reaches \(paths)", sourceLocation: sourceLocation)
        return
    }

    var dumped = ""
    dump(subject, to: &dumped)
    let markerBytes = marker.utf8.map { "\($0)" }.joined(separator: ", ")
    for text in ["\(subject)", String(reflecting: subject), dumped] {
        let isRevealed = text.utf8.contains(marker.utf8) || text.utf8.contains(markerBytes.utf8)
        #expect(!isRevealed, "\(type(of: subject))", sourceLocation: sourceLocation)
    }
}

@Suite(.realTime) struct SecretPrintingTests {
    private static let privateKey = "-----BEGIN PRIVATE KEY-----\n\(marker)"
    private static let url = "redis://user:\(marker)@127.0.0.1:6379"

    private func makeConfiguration(tier: CachePeerConfiguration.Tier = .redis(url)) -> CachePeerConfiguration {
        var configuration = CachePeerConfiguration(cluster: "shop")
        configuration.bind.port = 0
        configuration.memory = .megabytes(2)
        configuration.logger.logLevel = .critical
        configuration.leaveGrace = .zero
        configuration.minimumPeers = 1
        configuration.security = .sharedSecret("current-\(marker)", accepting: ["accepted-\(marker)"])
        configuration.hashKey = Array("hash-\(marker)".utf8)
        configuration.admin = .init(port: 0, token: "admin-\(marker)")
        configuration.tier = tier
        configuration.identity.region = "eu"
        configuration.otherRegions = ["us": .custom(RegistryWithToken())]
        return configuration
    }

    private func makeHandles(of peer: CachePeer) throws -> [Any] {
        let channel = peer.channel("rooms", message: Int.self)
        return [
            peer,
            peer.snapshot(),
            peer.taskExecutor,
            peer.cache("products", key: Int.self, value: Int.self, options: .reloadable()),
            peer.cache("stock", key: Int.self, value: Int.self, options: .strict),
            peer.everywhere("settings", initially: 0, refreshEvery: .hours(1)) { 1 },
            peer.rateLimiter("logins", key: Int.self, limit: 5, per: .minutes(1)),
            peer.singleton("job") {},
            channel,
            channel.subscribe(to: 1),
            SessionStore(peer, options: .sessions(ttl: .hours(1))),
            try RedisPort(peer, port: 0, password: "redis-\(marker)", databases: ["pages"]),
        ]
    }

    @Test func configurationAndItsPartsRevealNoSecret() throws {
        let configuration = makeConfiguration()
        expectNoSecret(in: configuration)
        expectNoSecret(in: try #require(configuration.security))
        expectNoSecret(in: try #require(configuration.admin))
        expectNoSecret(in: try #require(configuration.tier))
        expectNoSecret(in: configuration.otherRegions)
        expectNoSecret(in: CachePeerConfiguration.Tier.store(StoreWithPassword()))
        expectNoSecret(in: CachePeerConfiguration.Security.mutualTLS(certificate: "a", key: Self.privateKey, roots: "b", names: ["c"]))
    }

    @Test func printedConfigurationShowsTheOtherSettings() {
        var configuration = makeConfiguration()
        configuration.discovery = .peers(["127.0.0.1:7654"])
        for setting in ["shop", "sharedSecret", "redis", "127.0.0.1:7654"] {
            #expect("\(configuration)".contains(setting))
        }
    }

    @Test func adminSettingsWithDifferentTokensDiffer() {
        var admin = CachePeerConfiguration.Admin(token: "first")
        #expect(admin != .init(token: "second"))
        admin.token = "second"
        #expect(admin == .init(token: "second"))
    }

    @Test func handlesOfANewPeerRevealNoSecret() throws {
        let peer = try CachePeer(configuration: makeConfiguration())
        for handle in try makeHandles(of: peer) {
            expectNoSecret(in: handle)
        }
    }

    @Test func handlesOfARunningPeerRevealNoSecret() async throws {
        let peer = try CachePeer(configuration: makeConfiguration(tier: .store(StoreWithPassword())))
        let handles = try makeHandles(of: peer)
        try await peer.start()
        expectNoSecret(in: handles)
        await peer.stop()
    }

    @Test func configurationErrorsRevealNoSecret() throws {
        let mistakes: [(inout CachePeerConfiguration) -> Void] = [
            { $0.security = .sharedSecret("\(marker)\n") },
            { $0.admin?.token = "\(marker)\n" },
            { $0.admin?.host = Self.url },
            { $0.tier = .redis("\(Self.url)/pages") },
            { $0.tier = .redis("redis://user:\(marker)") },
            { $0.discovery = .peers([Self.url]) },
            { $0.discovery = .dns("redis://\(marker)@127.0.0.1", port: 7600) },
            { $0.otherRegions = ["us": .peers([Self.url])] },
        ]
        for mistake in mistakes {
            var configuration = makeConfiguration()
            mistake(&configuration)
            let error = try #require(throws: PeerCacheError.self) { try CachePeer(configuration: configuration) }
            expectNoSecret(in: error)
        }
    }

    @Test(arguments: 0..<3) func pemDataInPlaceOfAPathIsRejectedWithoutBeingQuoted(position: Int) throws {
        var paths = [#filePath, #filePath, #filePath]
        paths[position] = Self.privateKey
        var configuration = makeConfiguration()
        configuration.security = .mutualTLS(certificate: paths[0], key: paths[1], roots: paths[2], names: ["cache.internal"])
        let error = try #require(throws: PeerCacheError.self) { try CachePeer(configuration: configuration) }
        #expect(error.message.contains("contains PEM data"))
        expectNoSecret(in: error)
    }
}
