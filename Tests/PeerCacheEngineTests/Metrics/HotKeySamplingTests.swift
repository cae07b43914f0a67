import NIOCore
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport
import PeerCacheTestTraits

/// Tests that batch reads are included in the hot key statistics.
@Suite(.simulated, .timeLimit(.minutes(1))) struct HotKeySamplingTests {
    /// The sampling interval is a multiple of the batch size. If the cache sampled at exactly that interval, it would pick the same key
    /// every time.
    @Test func nearHitsOfGetManySampleEveryKey() async throws {
        try await withCluster(of: 1) { peers in
            let cache = peers[0].cache(
                "c",
                key: Int.self,
                value: Int.self,
                options: .reloadable().with(nearFor: .seconds(3600), nearSampling: 16)
            )
            for key in 0..<8 {
                try await cache.set(key, key)
            }
            try await eventually("every key is among the most read") {
                for _ in 0..<20 {
                    _ = try await cache.getMany(0..<8)
                }
                return peers[0].engine.hotKeys.top(20).count == 8
            }
            #expect(cache.untyped.statistics.counters.value(.nearHits) > 0)
        }
    }

    @Test func byteCacheGetManyIsSampled() async throws {
        try await withCluster(of: 2) { peers in
            let cache = peers.map { ByteCache($0, "c") }[0]
            let keys = (0..<8).map { [UInt8($0)] }
            for key in keys {
                try await cache.set(key, .init(bytes: key), ttl: nil)
            }
            for _ in 0..<4000 {
                _ = try await cache.getMany(keys)
            }
            let top = peers[0].engine.hotKeys.top(20)
            #expect(Set(top.map(\.key.bytes)) == Set(keys))
            #expect((20_000...44_000).contains(top.reduce(0) { $0 + $1.reads }), "the estimate should be close to 32,000 reads")
        }
    }
}
