import NIOCore
import PeerCacheCore
import PeerCacheTestTraits
import PeerCacheTesting
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport

/// Tests that the instance that loads or writes a value receives the same decoded value as every other instance.
@Suite(.simulated, .timeLimit(.minutes(2))) struct DecodedValueTests {
    private struct User: Codable, Sendable, Equatable {
        enum CodingKeys: CodingKey {
            case name
        }

        var name = "Ada"
        var password = ""
    }

    private struct Unreadable: Error {}

    private static let original = User(password: "not encoded")
    private static let options = CacheOptions.reloadable().with(nearFor: .seconds(60))

    @Test func loadsAndWritesDropPropertiesThatAreNotEncoded() async throws {
        try await withCluster(of: 2) { peers in
            let caches = peers.map { peer in
                peer.cache("users", key: Int.self, value: User.self, options: Self.options) { _ in Self.original }
            }
            for key in stride(from: 0, to: 40, by: 4) {
                try await caches[0].expect(key, User())
                let many = try await caches[0].getMany([key + 1])
                #expect(many[key + 1] == User())
                let loaded = try await caches[0].getOrLoad(key + 2) { Self.original }
                #expect(loaded == User())
                try await caches[0].set(key + 3, Self.original)
            }
            for cache in caches {
                for key in 0..<40 {
                    try await cache.expect(key, User())
                }
            }
        }
    }

    @Test func everywhereValueIsDecodedOnTheInstanceThatLoadsIt() async throws {
        try await withCluster(of: 1) { peers in
            let user = peers[0].everywhere("user", initially: User(name: ""), refreshEvery: .seconds(600)) { Self.original }
            try await user.waitUntilLoaded()
            #expect(user.value == User())
        }
    }

    @Test func nearCacheDoesNotRetainTheStorageBehindSlices() async throws {
        let large = ByteBuffer(repeating: 1, count: 256 * 1024)
        let slice = try #require(large.getSlice(at: 0, length: 64))
        try await withCluster(of: 1) { peers in
            let cache = peers[0].cache("slices", key: Int.self, value: ByteBuffer.self, options: Self.options) { _ in slice }
            _ = try await cache.get(1)
            try await cache.set(2, slice)
            for key in 1...2 {
                let cached = try #require(cache.nearValue(key))
                #expect(cached == slice)
                #expect(cached.storageCapacity <= 128)
            }
        }
    }

    @Test func loadSucceedsIfTheCodecCannotDecodeItsOwnOutput() async throws {
        var codec = ValueCodec<String>.utf8
        codec.decode = { _ in throw Unreadable() }
        let peer = try CachePeer.alone()
        let cache = peer.cache("rows", key: Int.self, value: String.self, codec: codec) { _ in "row" }
        try await cache.expect(1, "row")
        #expect(cache.untyped.statistics.counters.value(.decodeFailures) == 1)
        #expect(cache.nearValue(1) == nil)
        try await cache.expect(1, "row")
    }
}
