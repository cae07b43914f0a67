import PeerCacheTestTraits
import PeerCacheTesting
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport

/// Tests a name that the application registers twice. The second call must get what it asks for, or an error.
@Suite(.simulated, .timeLimit(.minutes(1))) struct RepeatedRegistrationTests {
    private let log = RecordedLog()
    private let peer: CachePeer

    init() throws {
        let logger = log.logger
        peer = try CachePeer(configuration: testConfiguration { $0.logger = logger })
    }

    private func users(ttl: Duration = .minutes(1)) -> Cache<Int, String> {
        peer.cache("users", key: Int.self, value: String.self, options: .reloadable(ttl: ttl)) { "user \($0)" }
    }

    private func expectConflict(naming cause: String, _ call: () async throws -> Void) async throws {
        let callError = try await expectError(.incompatibleCache, call)
        let startError = try await expectError(.incompatibleCache) { try await peer.run() }
        for error in [callError, startError] {
            #expect(error?.message.contains(cause) == true, "\(error?.message ?? "")")
        }
    }

    @Test func repeatedCallAndLookupReturnTheSameCache() async throws {
        let first = users()
        let lookup = peer.cache("users", key: Int.self, value: String.self)
        let withoutLoader = peer.cache("users", key: Int.self, value: String.self, options: .reloadable(ttl: .minutes(1)))
        try await peer.start()
        for cache in [users(), lookup, withoutLoader] {
            #expect(cache.untyped === first.untyped)
            try await cache.expect(1, "user 1")
        }
        await peer.stop()
    }

    @Test func otherLoaderIsRefused() async throws {
        _ = users()
        let products = peer.cache("users", key: Int.self, value: String.self, options: .reloadable(ttl: .minutes(1))) { "product \($0)" }
        try await expectConflict(naming: "the loader from \(#fileID)") { _ = try await products.get(1) }
    }

    @Test func conflictAfterTheStartIsLoggedAndLosesNoInvalidation() async throws {
        let first = users()
        try await peer.start()
        try await first.expect(1, "user 1")
        let second = users(ttl: .minutes(2))
        try await expectError(.incompatibleCache) { _ = try await second.get(1) }
        #expect(second.peek(1) == nil)
        #expect(log.lines.count { $0.hasPrefix("error Registration was refused") && $0.contains("(ttl)") } == 1)

        await peer.cache("users", key: Int.self, value: Int.self, options: .reloadable()).invalidateAll()
        #expect(first.peek(1) == "user 1", "a cache with other types has other values")
        await second.invalidate(1)
        #expect(first.peek(1) == nil)
        try await users().expect(2, "user 2")
        await peer.stop()
    }

    @Test func loaderForACacheWithoutOneIsRefused() async throws {
        _ = peer.cache("users", key: Int.self, value: String.self, options: .reloadable(ttl: .minutes(1)))
        try await expectConflict(naming: "no loader") { _ = try await users().get(1) }
    }

    @Test func otherOptionsAreRefused() async throws {
        _ = users()
        try await expectConflict(naming: "(ttl)") { _ = try await users(ttl: .minutes(2)).get(1) }
    }

    @Test func otherVersionIsRefused() async throws {
        _ = CodableStore(peer, options: .reloadable().with(version: 1))
        let store = CodableStore(peer, options: .reloadable().with(version: 2))
        try await expectConflict(naming: "(version)") { try await store.set("key", 1) }
    }

    @Test func otherKindIsRefused() async throws {
        _ = CodableStore(peer)
        let store = CodableStore(peer, options: .cacheOnly())
        try await expectConflict(naming: "preset") { try await store.set("key", 1) }
    }

    @Test func sessionStoreCannotShareItsNameWithACache() async throws {
        _ = users()
        let sessions = SessionStore(peer, name: "users")
        try await expectConflict(naming: "different types") { _ = try await sessions.create(1) }
    }

    @Test func storesOfOneNameKeepTheirOwnLifetimes() async throws {
        let stores = [Duration.hours(1), .hours(2)].map { CodableStore(peer, options: .reloadable(ttl: $0)) }
        try await peer.start()
        try await stores[1].set("key", 1)
        #expect(try #require(try await stores[0].entry("key")?.ttl) > .hours(1))
        await peer.stop()
    }

    @Test func storeWithoutALifetimeDoesNotInheritAnother() async throws {
        _ = CodableStore(peer, options: .cacheOnly(ttl: .hours(1)))
        let store = CodableStore(peer, options: .cacheOnly())
        try await expectConflict(naming: "(ttl)") { try await store.set("key", 1) }
    }

    @Test func redisDatabaseAdoptsALaterStore() {
        let database = ByteCache(peer, "codes")
        _ = CodableStore(peer, name: "codes", options: .cacheOnly())
        #expect(database.cache.descriptor.failsClosed)
    }

    @Test func everywhereValueRefusesAnotherLoader() async throws {
        for _ in 0..<2 {
            _ = peer.everywhere("flags", initially: 0, refreshEvery: .seconds(1)) { 1 }
        }
        #expect(peer.engine.caches.firstError == nil)
        let other = peer.everywhere("flags", initially: 0, refreshEvery: .seconds(1)) { 2 }
        try await expectConflict(naming: "another loader") { try await other.reload() }
    }
}
