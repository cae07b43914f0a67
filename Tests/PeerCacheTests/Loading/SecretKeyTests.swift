import PeerCacheTesting
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport
import PeerCacheTestTraits

/// `keysAreSecret` applies if any registration of a cache sets it.
@Suite(.simulated) struct SecretKeyTests {
    private func sessions(_ peer: CachePeer, loader: @escaping @Sendable (String) async throws -> String?) -> Cache<String, String> {
        _ = peer.cache("sessions", key: String.self, value: String.self, options: .init(loadTimeout: .milliseconds(20)), loader: loader)
        return peer.cache("sessions", key: String.self, value: String.self, options: .init(keysAreSecret: true))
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

    @Test func aTypedRegistrationKeepsTheSettingOfAnUntypedOne() throws {
        let peer = try CachePeer.alone()
        _ = peer.register("sessions", options: .init(keysAreSecret: true, throwsIfUnreachable: true), types: .untyped, loader: nil)
        let cache = peer.cache("sessions", key: String.self, value: String.self)
        #expect(cache.untyped.descriptor.keysAreSecret)
        #expect(cache.untyped.classification.throwsIfUnreachable)
    }
}
