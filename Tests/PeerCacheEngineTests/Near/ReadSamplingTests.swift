import PeerCacheTestTraits
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport

/// Tests when peers report only a sample of their reads. All durations are virtual.
@Suite(.simulated, .timeLimit(.minutes(3))) struct ReadSamplingTests {
    private typealias Strings = Cache<Int, String>

    /// There are many more of these than a renewal reports before it samples. There are fewer than `TinyLFU.scanMax`, because
    /// that policy evicts a used entry once it has passed that many in a row, even if all reads are reported.
    private let hotKeys = 0..<200
    private let filler = String(repeating: "x", count: 15_000)

    private func samplingCount(_ peers: [CachePeer]) -> Int {
        peers.count { $0.engine.readSampling.isAllowed(at: ClusterClock.monotonicNow) }
    }

    /// Reads every hot key four times per second.
    private func read(_ cache: Strings, seconds: Int, alongside body: () async throws -> Void = {}) async throws {
        for _ in 0..<seconds * 4 {
            try #require(try await cache.getMany(hotKeys).count == hotKeys.count)
            try await body()
            try await ClusterClock.sleep(for: .milliseconds(250))
        }
    }

    private func isStored(_ key: Int, in cache: Strings) -> Bool {
        cache.untyped.descriptor.key(key.keyBytes).withView(cache.untyped.entries.storedInfo) != nil
    }

    @Test(arguments: [false, true]) func oneHalfFullMemberStopsAllSamplingUntilItHasRoomAgain(hasQuota: Bool) async throws {
        try await withCluster(of: 3, configure: { $0.memory = .megabytes(hasQuota ? 64 : 4) }) { peers in
            var options = CacheOptions(copies: 1)
            options.memoryMax = hasQuota ? .megabytes(3) : nil
            let caches = peers.map { $0.cache("c", key: Int.self, value: String.self, options: options) }
            try await eventually("all peers sample") { samplingCount(peers) == 3 }

            let owned = (0..<2_000).filter { peers[0].cluster.routing.isOwned(caches[0].untyped.descriptor.hash($0.keyBytes)) }.prefix(130)
            for key in owned {
                try await caches[0].set(key, filler)
            }
            try await ClusterClock.sleep(for: .seconds(1))
            #expect(peers.map(\.engine.readSampling.acceptsSamples) == [false, true, true])
            for _ in 0..<60 {
                #expect(samplingCount(peers) == 0)
                try await ClusterClock.sleep(for: .milliseconds(100))
            }

            try await caches[0].removeMany(owned)
            try await eventually("all peers sample again") { samplingCount(peers) == 3 }
        }
    }

    @Test func storeOfSmallValuesHasRoomAgainOnceTheyExpire() async throws {
        try await withCluster(of: 1, configure: { $0.memory = .megabytes(4) }) { peers in
            let cache = peers[0].cache("c", key: Int.self, value: String.self, options: .init(ttl: .seconds(3)))
            for key in 0..<8_000 {
                try await cache.set(key, String(repeating: "x", count: 400))
            }
            #expect(peers[0].engine.store.isHalfFull)
            try await ClusterClock.sleep(for: .seconds(10))
            #expect(samplingCount(peers) == 1)
        }
    }

    @Test func clusterWithMoreMembersThanVotersDoesNotSample() async throws {
        try await withCluster(of: OwnershipLease.votersMax + 1) { peers in
            try await ClusterClock.sleep(for: .seconds(3))
            #expect(peers.allSatisfy { $0.engine.readSampling.acceptsSamples })
            #expect(samplingCount(peers) == 0)
        }
    }

    @Test func oneMemberThatRefreshesStopsAllSampling() async throws {
        try await withCluster(of: 3) { peers in
            try await eventually("all peers sample") { samplingCount(peers) == 3 }
            _ = peers[0].cache("c", key: Int.self, value: String.self, options: .init(ttl: .seconds(60), refreshAt: 0.5)) { "\($0)" }
            try await ClusterClock.sleep(for: .seconds(1))
            #expect(samplingCount(peers) == 0)
        }
    }

    /// An owner that has lost a value invalidates it when a read is reported, so the reloads show which reads were reported.
    @Test func sampleReachesEveryKeyWithinEightExtensions() async throws {
        try await withCluster(of: 2) { peers in
            let caches = peers.map { $0.cache("c", key: Int.self, value: String.self, options: .init(copies: 1)) { "\($0)" } }
            try await eventually("all peers sample") { samplingCount(peers) == 2 }
            try await read(caches[0], seconds: 4)

            let owner = caches[1].untyped
            let lost = hotKeys.filter { isStored($0, in: caches[1]) }
            for key in lost {
                owner.descriptor.key(key.keyBytes).withView {
                    _ = owner.entries.store.drop(owner.descriptor.id($0.hash), $0.bytes.bytes, below: nil)
                }
            }
            try await read(caches[0], seconds: 2)
            #expect(lost.count { isStored($0, in: caches[1]) } < lost.count / 2)
            try await read(caches[0], seconds: 7)
            #expect(lost.allSatisfy { isStored($0, in: caches[1]) })
        }
    }

    @Test(arguments: [false, true]) func hotKeysSurviveAFloodThatBeginsDuringSampling(usesLRU: Bool) async throws {
        try await withCluster(
            of: 3,
            configure: {
                $0.memory = .megabytes(4)
                $0.eviction = usesLRU ? .lru : .tinyLFU
            }
        ) { peers in
            let caches = peers.map { $0.cache("c", key: Int.self, value: String.self, options: .init(copies: 3)) }
            let floods = peers.map { $0.cache("flood", key: Int.self, value: String.self, options: .init(copies: 3, nearFor: .zero)) }
            try await eventually("all peers sample") { samplingCount(peers) == 3 }
            for key in hotKeys {
                try await caches[1].set(key, "value")
            }
            try await read(caches[0], seconds: 4)
            try #require(samplingCount(peers) == 3)

            // The writes replace the stores' contents about every five seconds.
            var next = 0
            try await read(caches[0], seconds: 12) {
                for _ in 0..<10 {
                    try await floods[2].set(next, filler)
                    next += 1
                }
            }
            for (cache, flood) in zip(caches, floods) {
                #expect(hotKeys.allSatisfy { isStored($0, in: cache) })
                #expect((0..<next).count { isStored($0, in: flood) } < next / 2)
            }
        }
    }
}
