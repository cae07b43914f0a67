import Dispatch
import NIOCore
import NIOPosix
import PeerCache
import Testing
@testable import PeerCacheTestSupport
import PeerCacheTestTraits

/// An event loop group on which NIOPosix cannot open sockets.
private final class OtherGroup: EventLoopGroup {
    func next() -> any EventLoop {
        MultiThreadedEventLoopGroup.singleton.next()
    }

    func makeIterator() -> EventLoopIterator {
        MultiThreadedEventLoopGroup.singleton.makeIterator()
    }

    func shutdownGracefully(queue: DispatchQueue, _ callback: @escaping @Sendable ((any Error)?) -> Void) {
        callback(nil)
    }
}

/// Every invalid configuration throws an error that names the property, its value and the remedy.
@Suite(.parallel) struct ConfigurationTests {
    struct Case: Sendable, CustomTestStringConvertible {
        let property: String
        let value: String
        let change: @Sendable (inout CachePeerConfiguration) -> Void

        var testDescription: String { "\(property) \(value)" }
    }

    static let invalidSettings: [Case] = [
        Case(property: "cluster", value: "0 bytes") { $0.cluster = "" },
        Case(property: "cluster", value: "129 bytes") { $0.cluster = String(repeating: "x", count: 129) },
        Case(property: "bind.host", value: "empty") { $0.bind.host = "" },
        Case(property: "bind.host", value: "[::1]") { $0.bind.host = "[::1]" },
        Case(property: "bind.host", value: "127.0.0.1:7600") { $0.bind.host = "127.0.0.1:7600" },
        Case(property: "advertise.host", value: "pod 1") { $0.advertise = .init(host: "pod 1", port: 0) },
        Case(property: "advertise.host", value: "0.0.0.0") { $0.advertise = .init(host: "0.0.0.0", port: 7600) },
        Case(property: "advertise.host", value: "0::0") { $0.advertise = .init(host: "0::0", port: 0) },
        Case(property: "bind.port", value: "65536") { $0.bind.port = 65_536 },
        Case(property: "bind.port", value: "-1") { $0.bind.port = -1 },
        Case(property: "advertise.port", value: "70000") { $0.advertise = .init(host: "10.0.0.1", port: 70_000) },
        Case(property: "memory", value: "is 1 MiB") { $0.memory = .megabytes(1) },
        Case(property: "memory", value: "1048576 GiB") { $0.memory = .gigabytes(1 << 20) },
        Case(property: "memory", value: "-") { $0.memory = .gigabytes(.min) },
        Case(property: "limits.valueBytesMax", value: "0") { $0.limits.valueBytesMax = 0 },
        Case(property: "limits.requestsPerPeerMax", value: "0") { $0.limits.requestsPerPeerMax = 0 },
        Case(property: "limits.loadsMax", value: "-5") { $0.limits.loadsMax = -5 },
        Case(property: "identity.weight", value: "1001") { $0.identity.weight = 1001 },
        Case(property: "identity.zone", value: "65 bytes") { $0.identity.zone = String(repeating: "z", count: 65) },
        Case(property: "requestTimeout", value: "0.0 seconds") { $0.requestTimeout = .zero },
        Case(property: "leaveGrace", value: "301") { $0.leaveGrace = .seconds(301) },
        Case(property: "discovery", value: "10.0.0.1") { $0.discovery = .peers(["10.0.0.1"]) },
        Case(property: "discovery", value: " 10.0.0.2:7600") { $0.discovery = .peers(["10.0.0.1:7600", " 10.0.0.2:7600"]) },
        Case(property: "discovery", value: "::1:7600") { $0.discovery = .peers(["::1:7600"]) },
        Case(property: "discovery", value: "service: \"\"") { $0.discovery = .dns(service: "") },
        Case(property: "discovery", value: "port: 0") { $0.discovery = .dns("cache.local", port: 0) },
        Case(property: "discovery", value: "cache.local:7600") { $0.discovery = .dns("cache.local:7600", port: 7600) },
        Case(property: "security", value: "0.0.0.0") {
            $0.security = nil
            $0.bind.host = "0.0.0.0"
        },
        Case(property: "security", value: "5 bytes") { $0.security = .sharedSecret("short") },
        Case(property: "security", value: "newline") { $0.security = .sharedSecret("a secret, long enough\n") },
        Case(property: "security", value: "white space") {
            $0.security = .sharedSecret("the first secret, long enough", accepting: [" another secret, long enough"])
        },
        Case(property: "admin.port", value: "70000") { $0.admin = .init(port: 70_000) },
        Case(property: "admin.host", value: "\"\"") { $0.admin = .init(host: "") },
        Case(property: "admin.token", value: "not set, while admin.host \"0.0.0.0\"") { $0.admin = .init(host: "0.0.0.0") },
        Case(property: "admin.token", value: "5 bytes") { $0.admin = .init(token: "short") },
        Case(property: "admin.token", value: "ASCII") { $0.admin = .init(token: "a token, long enough\n") },
        Case(property: "eventLoopGroup", value: "OtherGroup") { $0.eventLoopGroup = OtherGroup() },
        Case(property: "hashKey", value: "3 bytes") { $0.hashKey = [1, 2, 3] },
        Case(property: "hashKey", value: "not set") {
            $0.security = .sharedSecret("the first secret, long enough", accepting: ["another secret, long enough"])
        },
    ]

    @Test(arguments: invalidSettings) func invalidSettingsThrow(_ test: Case) throws {
        let configuration = testConfiguration { test.change(&$0) }
        let error = #expect(throws: PeerCacheError.self) { try CachePeer(configuration: configuration) }
        #expect(error?.code == .invalidConfiguration)
        let message = error?.message ?? ""
        #expect(message.contains(test.property), "\(message)")
        #expect(message.contains(test.value), "\(message)")
        // Error messages must never reveal a secret.
        #expect(!message.contains("long enough"))
        #expect(!message.contains("short"))
    }

    static let invalidOptions: [(String, CacheOptions)] = [
        ("copies is 0", CacheOptions.reloadable().with(copies: 0)),
        ("copies is 8", CacheOptions.reloadable().with(copies: 8)),
        ("memoryMax is 5 bytes", CacheOptions.reloadable().with(memoryMax: .bytes(5))),
        ("readFrom is 3", CacheOptions.strict(copies: 2, readFrom: 3, ackedBy: 1)),
        ("ackedBy is 3", CacheOptions.strict(copies: 2, readFrom: 1, ackedBy: 3)),
        ("ackedBy is 0", CacheOptions.strict(ackedBy: 0)),
        ("minimumPeers is nil", CacheOptions.strict),
        ("readFrom + ackedBy (2 + 1)", CacheOptions.strict(ackedBy: 1)),
        ("copies is 5", CacheOptions.strict.with(copies: 5)),
        ("copies is 1", CacheOptions.strict(copies: 1, readFrom: 1, ackedBy: 1)),
        ("nearFor is", CacheOptions.reloadable().with(nearFor: .seconds(-1))),
        ("loadTimeout is", CacheOptions.reloadable().with(loadTimeout: .zero)),
    ]

    @Test(arguments: invalidOptions) func invalidOptionsThrowAtStartupAndOnUse(
        _ message: String,
        _ options: CacheOptions
    )
        async throws
    {
        let peer = try CachePeer(configuration: testConfiguration())
        let cache = peer.cache("c", key: Int.self, value: String.self, options: options)
        let errorOnUse = try await expectError(.invalidConfiguration) { _ = try await cache.get(1) }
        #expect(errorOnUse?.message.contains(message) == true, "\(errorOnUse?.message ?? "")")
        try await expectError(.invalidConfiguration) { try await peer.run() }
    }

    /// This cache needs both of its replicas for every write. Without `strictResetAfter`, the permanent loss of one peer would make that
    /// peer's keys unavailable forever.
    @Test func strictCacheWithoutFaultToleranceRequiresStrictResetAfter() async throws {
        let options = CacheOptions.strict(copies: 2, readFrom: 1, ackedBy: 2)
        let without = try CachePeer(configuration: testConfiguration { $0.minimumPeers = 2 })
        let cache = without.cache("c", key: Int.self, value: String.self, options: options)
        let error = try await expectError(.invalidConfiguration) { try await cache.set(1, "x") }
        #expect(error?.message.contains("strictResetAfter is nil") == true)
        let with = try CachePeer(
            configuration: testConfiguration {
                $0.minimumPeers = 2
                $0.strictResetAfter = .seconds(5)
                $0.requestTimeout = .milliseconds(50)
            }
        )
        try await expectError(.notRunning) {
            try await with.cache("c", key: Int.self, value: String.self, options: options).set(1, "x")
        }
    }

    @Test func cacheNameLengthIsValidated() async throws {
        let peer = try CachePeer(configuration: testConfiguration())
        for name in ["", String(repeating: "n", count: 129)] {
            let cache = peer.cache(name, key: Int.self, value: String.self, options: .reloadable())
            try await expectError(.invalidConfiguration) { try await cache.set(1, "x") }
        }
    }

    @Test func theDefaultsAreValid() throws {
        _ = try CachePeer(configuration: CachePeerConfiguration(cluster: "defaults"))
    }
}
