import PeerCacheEngine
import PeerCacheTestTraits
import PeerCacheTesting
import Testing

@testable import PeerCache
@testable import PeerCacheCoordination
@testable import PeerCacheTestSupport

/// Tests that each setting is compared if a peer uses one name twice.
@Suite(.simulated, .timeLimit(.minutes(1))) struct SharedNameTests {
    private func expectOneWarning(containing text: String, first: (CachePeer) -> Void, second: (CachePeer) -> Void) throws {
        let log = RecordedLog()
        let peer = try CachePeer.alone { $0.logger = log.logger }
        func warnings() -> [String] {
            log.lines.filter { $0.hasPrefix("warning") }
        }
        first(peer)
        first(peer)
        #expect(warnings().isEmpty)
        second(peer)
        second(peer)
        try #require(warnings().count == 1)
        #expect(warnings()[0].contains(text))
    }

    private func expectRefusal(containing text: String, first: (CachePeer) -> Void, second: (CachePeer) -> Void) async throws {
        let peer = try CachePeer(configuration: testConfiguration())
        first(peer)
        second(peer)
        let error = try await expectError(.incompatibleCache) { try await peer.start() }
        #expect(error?.message.contains(text) == true)
    }

    @Test func limiterMemoryMaxIsCompared() async throws {
        try await expectRefusal(
            containing: "memoryMax",
            first: { peer in _ = logins(peer) },
            second: { peer in _ = peer.rateLimiter("logins", key: String.self, limit: 5, per: .minutes(1), memoryMax: .megabytes(3)) }
        )
    }

    @Test func limiterKeyTypeIsCompared() throws {
        try expectOneWarning(
            containing: "Int",
            first: { peer in _ = logins(peer) },
            second: { peer in _ = peer.rateLimiter("logins", key: Int.self, limit: 5, per: .minutes(1)) }
        )
    }

    @Test func singletonShutdownTimeoutIsCompared() throws {
        try expectOneWarning(
            containing: "same name",
            first: { peer in _ = peer.singleton("job") {} },
            second: { peer in _ = peer.singleton("job", shutdownTimeout: .zero) {} }
        )
    }

    @Test func channelMessageTypeIsCompared() throws {
        try expectOneWarning(
            containing: "Int",
            first: { peer in _ = peer.channel("news", message: String.self) },
            second: { peer in _ = peer.channel("news", message: Int.self) }
        )
    }

    @Test func channelCodecIsCompared() throws {
        try expectOneWarning(
            containing: "codec",
            first: { peer in _ = peer.channel("news", message: String.self) },
            second: { peer in _ = peer.channel("news", message: String.self, codec: .utf8) }
        )
    }

    @Test func cacheBatchSizeIsCompared() async throws {
        func register(on peer: CachePeer, batch: Int) {
            _ = peer.cache("users", key: Int.self, value: String.self, codec: .utf8, batch: batch) { _ in [:] }
        }
        try await expectRefusal(containing: "batch", first: { register(on: $0, batch: 10) }, second: { register(on: $0, batch: 20) })
    }
}
