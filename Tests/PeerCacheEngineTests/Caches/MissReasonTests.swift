import NIOCore
import PeerCacheCore
import PeerCacheTesting
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
import PeerCacheTestTraits

@testable import PeerCacheTestSupport

/// Tests that misses are counted by reason and that `explain` reports the reason. `RemovalCauseTests` covers how accurate the reasons are.
@Suite(.simulated, .timeLimit(.minutes(2))) struct MissReasonTests {
    private let clock = ManualClock()

    private func expect(
        _ reason: MissReason,
        of cache: Cache<Int, String>,
        keys: Range<Int>,
        sourceLocation: SourceLocation = #_sourceLocation
    ) async throws {
        let before = cache.untyped.statistics.counters.value(reason.wire.counter)
        let misses = cache.untyped.statistics.counters.misses
        for key in keys {
            _ = try await cache.get(key)
        }
        let counted = cache.untyped.statistics.counters.value(reason.wire.counter) - before
        #expect(counted == cache.untyped.statistics.counters.misses - misses, "\(reason)", sourceLocation: sourceLocation)
        #expect(counted > 0, "\(reason)", sourceLocation: sourceLocation)
    }

    @Test func eachReasonIsCountedAndExplained() async throws {
        let peer = try CachePeer.alone(clock: clock) { $0.memory = .megabytes(2) }
        let cache = peer.cache("c", key: Int.self, value: String.self, options: .reloadable())
        try await expect(.neverHeld, of: cache, keys: 0..<20)
        #expect(try await cache.explain(1).lastEvent?.loss == .neverHeld)

        for key in 100..<120 {
            try await cache.set(key, "x", ttl: .seconds(10))
        }
        #expect(try await cache.explain(100).lastEvent == KeyEvent(loss: nil, millisecondsAgo: 0, peer: peer.id))
        clock.advance(by: .seconds(12))
        try await expect(.expired, of: cache, keys: 100..<120)
        let expired = try #require(try await cache.explain(100).lastEvent)
        #expect(expired.loss == .expired)
        #expect(expired.peer == peer.id)
        #expect((expired.millisecondsAgo ?? -1) <= 2_200)

        for key in 200..<220 {
            try await cache.set(key, "x")
        }
        for key in 200..<220 {
            try await cache.remove(key)
        }
        clock.advance(by: .seconds(3))
        try await expect(.removed, of: cache, keys: 200..<220)
        #expect(try await cache.explain(200).lastEvent == KeyEvent(loss: .removed, millisecondsAgo: 3_000, peer: peer.id))

        for key in 300..<320 {
            try await cache.set(key, "x", tags: ["t"])
        }
        try await cache.removeAll(tagged: "t")
        try await expect(.removedByTag, of: cache, keys: 300..<320)

        let text = String(repeating: "x", count: 10_000)
        for key in 1000..<1200 {
            try await cache.set(key, text)
        }
        try await expect(.evicted, of: cache, keys: 1000..<1200)
    }

    /// A read misses and loads the key, so the key has a value again when the read returns. The miss must still be counted under its
    /// original reason.
    @Test func loadDoesNotHideTheMissReason() async throws {
        let cache = try CachePeer.alone(clock: clock).cache("c", key: Int.self, value: String.self, options: .reloadable(ttl: .seconds(10)))
        {
            "\($0)"
        }
        try await expect(.neverHeld, of: cache, keys: 0..<20)
        clock.advance(by: .seconds(11))
        try await expect(.expired, of: cache, keys: 0..<20)
        for key in 0..<20 {
            try await cache.remove(key)
        }
        try await expect(.removed, of: cache, keys: 0..<20)
    }

    @Test func decodingFailureCountsAsUndecodable() async throws {
        struct Broken: Error {}
        let isBroken = Lock(false)
        let codec = ValueCodec<String>(
            name: "s",
            encode: { ByteBuffer(string: $0) },
            decode: { bytes in
                if isBroken.withLock({ $0 }) {
                    throw Broken()
                }
                return String(buffer: bytes)
            }
        )
        let cache = try CachePeer.alone().cache(
            "c",
            key: Int.self,
            value: String.self,
            codec: codec,
            options: .reloadable().with(nearFor: .zero)
        )
        for key in 0..<20 {
            try await cache.set(key, "x")
        }
        isBroken.withLock { $0 = true }
        try await expect(.undecodable, of: cache, keys: 0..<20)
    }

    /// No peer has died, so no miss may be counted as a lost value. The test covers a cache without a loader, and strict caches with and
    /// without a loader.
    @Test func neverStoredKeysDoNotCountAsLost() async throws {
        let strict = CacheOptions.strict
        try await withTestCluster(3, configure: { $0.minimumPeers = 2 }) { cluster in
            let plain = cluster.peers.map { $0.cache("plain", key: Int.self, value: String.self, options: .reloadable()) }
            let bare = cluster.peers.map { $0.cache("bare", key: Int.self, value: String.self, options: strict) }
            let loaded = cluster.peers.map { $0.cache("loaded", key: Int.self, value: String.self, options: strict) { "\($0)" } }
            try await cluster.settle()
            for key in 0..<50 {
                #expect(try await plain[0].get(key) == nil)
                #expect(try await bare[0].get(key) == nil)
                #expect(try await loaded[0].get(key) == "\(key)")
            }
            #expect(plain[0].untyped.statistics.counters.value(.missedNeverHeld) == 50)
            #expect(bare[0].untyped.statistics.counters.misses == 50)
            #expect(bare[0].untyped.statistics.counters.value(.missedLost) == 0)
            #expect(loaded[0].untyped.statistics.counters.value(.missedLost) == 0)
        }
    }

    /// Covers keys that other peers own, including keys whose only replica was killed.
    @Test func ownerReportsMissReasonToCaller() async throws {
        try await withTestCluster(
            3,
            prepare: { _ = $0.cache("c", key: Int.self, value: String.self, options: .reloadable().with(copies: 1)) }
        ) {
            cluster in
            let caches = cluster.peers.map { $0.cache("c", key: Int.self, value: String.self, options: .reloadable().with(copies: 1)) }
            try await cluster.settle()
            for key in 0..<200 {
                try await caches[0].set(key, "x")
            }
            for key in 0..<100 {
                try await caches[0].remove(key)
            }
            for key in 0..<100 {
                #expect(try await caches[0].getOrLoad(key) { nil } == nil)
            }
            #expect(caches[0].untyped.statistics.counters.value(.missedRemoved) == 100)
            #expect(caches[0].untyped.statistics.counters.misses == 100)
            var lost: [Int] = []
            for key in 100..<200 where try await caches[0].explain(key).owner == cluster.peers[2].id {
                lost.append(key)
            }
            #expect(lost.count > 5)
            try await cluster.kill(cluster.peers[2])
            try await cluster.settle()
            for key in lost {
                #expect(try await caches[0].getOrLoad(key) { "y" } == "y")
            }
            #expect(caches[0].untyped.statistics.counters.value(.missedLost) == UInt64(lost.count))
        }
    }
}
