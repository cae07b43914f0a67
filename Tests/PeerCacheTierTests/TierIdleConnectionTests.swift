import PeerCacheCore
import PeerCacheTestTraits
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport
@testable import PeerCacheTier

/// A server that closes idle connections is not down.
@Suite(.realTime, .timeLimit(.minutes(2))) struct TierIdleConnectionTests {
    private let server = FakeRedisServer()

    private func withDisconnectedStore(_ body: (any TierBackend) async throws -> Void) async throws {
        try await server.run { url in
            let store = try CachePeerConfiguration.Tier.redis(url).makeStore(CachePeerConfiguration(cluster: "idle"))
            defer { store.close() }
            _ = try await store.connect()
            await server.closeConnections()
            try await body(store)
        }
    }

    @Test func removalReachesTheTierBeforeItReturns() async throws {
        try await server.run { url in
            try await withCluster(of: 1) {
                $0.tier = .redis(url, timeout: .seconds(10))
                $0.requestTimeout = .seconds(10)
            } _: { peers in
                let cache = peers[0].cache("c", key: Int.self, value: String.self, options: .reloadable())
                try await cache.set(1, "the session")
                #expect(server.hasValue(containing: "session"))
                await server.closeConnections()
                try await cache.remove(1)
                #expect(!server.hasValue(containing: "session"))
            }
        }
    }

    @Test func concurrentReadsShareOneNewConnection() async throws {
        try await withDisconnectedStore { store in
            try await withThrowingTaskGroup(of: Void.self) { group in
                for _ in 0..<20 {
                    group.addTask { _ = try await store.read([[1]]) }
                }
                try await group.waitForAll()
            }
            #expect(server.connectionCount == 1)
        }
    }

    @Test func readIsNotRepeatedOnARestartedServer() async throws {
        try await withDisconnectedStore { store in
            server.runID.withLock { $0 = "restarted" }
            await #expect(throws: RedisTierStore.ServerError.self) { _ = try await store.read([[1]]) }
        }
    }
}
