import PeerCacheTesting
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport
import PeerCacheTestTraits

/// Tests that errors do not reveal the keys of a cache with `keysAreSecret`.
@Suite(.simulated) struct SecretKeyTests {
    private func sessions(_ peer: CachePeer, loader: @escaping @Sendable (String) async throws -> String?) -> Cache<String, String> {
        let options = CacheOptions.reloadable().with(loadTimeout: .milliseconds(20), keysAreSecret: true)
        return peer.cache("sessions", key: String.self, value: String.self, options: options, loader: loader)
    }

    @Test func loadTimeoutsHideTheKey() async throws {
        let peer = try CachePeer.alone()
        let source = TestSource()
        let cache = sessions(peer) { _ in try await source.load() }
        source.answers(.hang)
        let error = try #require(try await expectError(.loadTimedOut) { _ = try await cache.get("8d1f0c3a") })
        #expect(!"\(error)".contains("8d1f0c3a"))
        withExtendedLifetime(peer) {}
    }

    @Test func ambiguousKeysAreHidden() async throws {
        let peer = try CachePeer.alone()
        let cache = sessions(peer) { _ in nil }
        try await cache.set("8d1f0c3a\u{E9}", "Ada")
        let error = try #require(
            try await expectError(.ambiguousKeys) { _ = try await cache.getMany(["8d1f0c3a\u{E9}", "8d1f0c3ae\u{301}"]) }
        )
        #expect(!"\(error)".contains("8d1f0c3a"))
        withExtendedLifetime(peer) {}
    }
}
