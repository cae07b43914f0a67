import NIOCore
import PeerCacheCore
import PeerCacheTesting
import PeerCacheTransport
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTier
@testable import PeerCacheTestSupport
import PeerCacheTestTraits

/// Tests clusters that are backed by a tier store.
@Suite(.simulated, .timeLimit(.minutes(2))) struct TierTests: TierFixture {
    let store = BreakableStore()
    let source = CountingSource()

    @Test func exampleStorePassesCheckTierStore() async throws {
        try await checkTierStore(MemoryTierStore())
    }

    @Test(arguments: [false, true]) func replicasReadTheirCopiesOfValuesFromTheTier(clears: Bool) async throws {
        let keys = 0..<20
        try await withPeers(2, options: .cacheOnly(), hasLoader: false) { peers, caches in
            try await caches[0].setMany(Dictionary(uniqueKeysWithValues: keys.map { ($0, "old") }))
            try await waitUntilFlushed(peers)
        }
        try await withPeers(2, options: .cacheOnly(), hasLoader: false) { _, caches in
            #expect(try await caches[0].getMany(keys).count == keys.count)
            try await eventually("a replica reads every key") { caches.replicaCopies(of: keys) == keys.map { _ in "old" } }
            if clears {
                try await caches[1].removeAll()
            } else {
                try await caches[1].removeMany(keys)
            }
            #expect(caches.replicaCopies(of: keys).isEmpty)
            #expect(try await caches[0].getMany(keys).isEmpty)
        }
    }

    @Test func checkTierStoreDetectsAFaultyStore() async throws {
        final class VersionIgnoringStore: TierStore {
            let memory = Lock<[[UInt8]: [UInt8]]>([:])

            func connect() async throws -> String {
                "careless"
            }

            func read(_ keys: [[UInt8]]) async throws -> [[UInt8]?] {
                memory.withLock { memory in keys.map { memory[$0] } }
            }

            func write(_ entries: [TierEntry]) async throws -> [Bool] {
                memory.withLock { memory in
                    for entry in entries {
                        memory[entry.key] = entry.value
                    }
                }
                return entries.map { _ in true }
            }
        }
        let problem = await #expect(throws: TierStoreProblem.self) { try await checkTierStore(VersionIgnoringStore()) }
        #expect(try #require(problem).description.contains("[false]"))
    }

    @Test func valuesOutliveAllPeers() async throws {
        for key in 0..<400 {
            source[key] = "loaded \(key)"
        }
        try await withPeers(3) { peers, caches in
            for key in 0..<300 {
                try await caches[key % 3].expect(key, "loaded \(key)")
            }
            for key in 300..<400 {
                try await caches[key % 3].set(key, "set \(key)")
            }
            for key in 0..<50 {
                try await caches[key % 3].remove(key)
            }
            for key in 0..<50 {
                source[key] = "new \(key)"
            }
            try await waitUntilFlushed(peers)
        }
        let before = source.loads
        try await withPeers(2) { _, caches in
            for key in 50..<300 {
                try await caches[key % 2].expect(key, "loaded \(key)")
            }
            for (key, value) in try await caches[0].getMany(Array(300..<400)) {
                #expect(value == "set \(key)")
            }
            #expect(source.loads == before)
            for key in 0..<50 {
                try await caches[key % 2].expect(key, "new \(key)")
            }
            #expect(source.loads == before + 50)
            #expect(caches.reduce(0) { $0 + $1.untyped.statistics.counters.value(.tierHits) } == 350)
        }
    }

    /// Read-through also works in caches without a loader, such as the caches of `peercache-node`.
    @Test func evictedValuesAreReadFromTheTier() async throws {
        let filler = String(repeating: "x", count: 2000)
        try await withPeers(1, memory: 2, hasLoader: false) { peers, caches in
            for key in 0..<2000 {
                try await caches[0].set(key, "\(key) \(filler)")
            }
            #expect(peers[0].snapshot().evictions > 500)
            for key in 0..<2000 {
                try await caches[0].expect(key, "\(key) \(filler)")
            }
            for key in 0..<100 {
                try await caches[0].remove(key)
            }
            for key in 2000..<4000 {
                try await caches[0].set(key, "\(key) \(filler)")
            }
            for key in 0..<100 {
                try await caches[0].expect(key, nil)
            }
        }
    }

    @Test func keepForLimitsOnlyValuesWithoutALifetime() async throws {
        let memory = MemoryTierStore()
        func withCarts(_ body: (Cache<Int, String>) async throws -> Void) async throws {
            try await withCluster(of: 1, configure: { $0.tier = .store(memory, keepFor: .minutes(1)) }) { peers in
                try await body(peers[0].cache("carts", key: Int.self, value: String.self, options: .cacheOnly()))
            }
        }
        try await withCarts { carts in
            try await carts.set(1, "kept", ttl: .hours(30 * 24))
            try await carts.set(2, "forgotten")
        }
        try await ClusterClock.sleep(for: .hours(1))
        try await withCarts { carts in
            try await carts.expect(1, "kept")
            try await carts.expect(2, nil)
        }
    }

    @Test func undecodableValueIsReplacedInTheTierOnlyByALoad() async throws {
        struct UnknownPlan: Error {}
        var oldCodec = ValueCodec<String>.utf8
        oldCodec.decode = { bytes in
            let plan = String(buffer: bytes)
            guard plan != "team" else { throw UnknownPlan() }
            return plan
        }
        try await withPeers(2) { peers, _ in
            let plans = peers.map { $0.cache("plans", key: Int.self, value: String.self, codec: oldCodec, options: .reloadable()) }
            try await waitUntilFlushed(peers)
            for key in 0..<12 {
                try await plans[0].set(key, "team")
                try await plans[0].expect(key, nil)
            }
            for key in 0..<6 {
                _ = try await plans[0].getOrLoad(key) { "free" }
                try await eventually("the loaded value is stored") { try await plans[1].getIfPresent(key) == "free" }
            }
            try await waitUntilFlushed(peers)
        }
        try await withPeers(1) { peers, _ in
            let plans = peers[0].cache("plans", key: Int.self, value: String.self, codec: .utf8, options: .reloadable())
            try await waitUntilFlushed(peers)
            for key in 0..<12 {
                try await plans.expect(key, key < 6 ? "free" : "team")
            }
        }
    }

    @Test func errorOfAClosureDoesNotFailAReadWithoutALoader() async throws {
        struct Down: Error {}
        try await withPeers(2, hasLoader: false) { _, caches in
            for key in 0..<4 {
                async let failed = try? caches[0].getOrLoad(key) { () -> String? in
                    try await ClusterClock.sleep(for: .milliseconds(200))
                    throw Down()
                }
                try await ClusterClock.sleep(for: .milliseconds(100))
                try await caches[1].expect(key, nil)
                _ = await failed
            }
        }
    }

    @Test func removeAllSurvivesARestart() async throws {
        for key in 0..<50 {
            source[key] = "old"
        }
        try await withPeers(2) { peers, caches in
            for key in 0..<50 {
                try await caches[0].expect(key, "old")
            }
            try await waitUntilFlushed(peers)
            try await caches[1].removeAll()
            source[7] = "new"
            try await caches[0].expect(7, "new")
            try await waitUntilFlushed(peers)
        }
        for key in 0..<50 where key != 7 {
            source[key] = "new"
        }
        let before = source.loads
        try await withPeers(2) { _, caches in
            for key in 0..<50 {
                try await caches[0].expect(key, "new")
            }
            #expect(source.loads == before + 49)
        }
    }

    /// A full tier server evicts its least recently used keys, which can include the cache's watermark. The peers must write the watermark
    /// again. Without it, no entry in the tier would be valid after a restart.
    @Test func evictedWatermarkIsRewritten() async throws {
        let watermark = TierKeyFormat(cluster: "test", cache: "c").watermarkKey
        try await withPeers(2, hasLoader: false) { peers, caches in
            for key in 0..<50 {
                try await caches[0].set(key, "removed")
            }
            try await caches[0].removeAll()
            for key in 50..<100 {
                try await caches[0].set(key, "kept")
            }
            try await waitUntilFlushed(peers)
            store.drop(watermark)
            try await eventually("the watermark is rewritten") { store[watermark] != nil }
        }
        try await withPeers(1, hasLoader: false) { _, caches in
            for key in 0..<100 {
                try await caches[0].expect(key, key < 50 ? nil : "kept")
            }
        }
    }

    /// The records in this test were written by the previous release, which identified a Redis server only by its `run_id`. The current
    /// code must be able to read them. It must also write records that the previous release can read.
    @Test func recordsAreCompatibleWithTheLastRelease() async throws {
        let run = "7634bbee6b5486b1fafd98147b669e2f1c462b6a"
        let names = TierKeyFormat(cluster: "test", cache: "c")
        let watermark =
            "0101a2a0558dab0000f7857b98000000000000000001000000000000000000000000" + run.utf8.map { String($0, radix: 16) }.joined()
        let entries = [
            "one": "0101a2a055915c0000f7857b98000000000000000000000000005aaa47419ed3b18a6669727374",
            "two": "0101a2a055916a0000f7857b98000001c29c55910000000000005aaa47419ed3b18a7365636f6e642076616c7565",
            "gone": "0101a2a05591a20000f7857b97",
        ]
        func bytes(_ text: String) -> [UInt8] {
            let digits = text.compactMap(\.hexDigitValue)
            return stride(from: 0, to: digits.count, by: 2).map { UInt8(digits[$0] << 4 | digits[$0 + 1]) }
        }
        store.restart(as: run + " master_replid:305d856733337d7c52ec88de58acb6d7c6ba640c")
        store.put(names.watermarkKey, bytes(watermark))
        for (key, value) in entries {
            store.put(names.entry(Array(key.utf8)), bytes(value))
        }
        try await withPeers(1, hasLoader: false) { peers, _ in
            let cache = ByteCache(peers[0], "c")
            for (key, value) in [("one", "first"), ("two", "second value"), ("gone", nil)] {
                let entry = try await cache.get(Array(key.utf8))
                #expect(entry.map { String(buffer: $0.value) } == value)
            }
            try await cache.set(Array("three".utf8), ByteBuffer(string: "third"), ttl: nil)
            try await waitUntilFlushed(peers)
            let third = try #require(store[names.entry(Array("three".utf8))])
            #expect(third[26..<34].elementsEqual([0x5a, 0xaa, 0x47, 0x41, 0x9e, 0xd3, 0xb1, 0x8a]))
            #expect(store[names.watermarkKey] == bytes(watermark))
        }
    }

    @Test func updateStartsFromTheValueInTheTier() async throws {
        try await withPeers(2, hasLoader: false) { peers, caches in
            for key in 0..<20 {
                try await caches[0].set(key, "1", ttl: .seconds(600))
            }
        }
        try await withPeers(2, hasLoader: false) { peers, caches in
            for key in 0..<20 {
                let seen = try await caches[key % 2].update(key) { value in
                    defer { value = (value ?? "") + "2" }
                    return value
                }
                #expect(seen == "1")
                try await caches[0].expect(key, "12")
                try await caches[1].expect(key, "12")
            }
            #expect(try await caches[0].touch(100) == nil)
        }
    }

    @Test func ttlKeepsRunningAcrossRestarts() async throws {
        source[1] = "loaded"
        try await withPeers(1, options: .reloadable(ttl: .seconds(600)).with(nearFor: .zero)) { peers, caches in
            try await caches[0].expect(1, "loaded")
            try await caches[0].set(2, "short", ttl: .milliseconds(300))
            try await caches[0].set(3, "long", ttl: .seconds(7200))
            try await waitUntilFlushed(peers)
        }
        try await ClusterClock.sleep(for: .milliseconds(400))
        try await withPeers(1, options: .reloadable(ttl: .seconds(600)).with(nearFor: .zero)) { peers, caches in
            try await caches[0].expect(2, nil)
            for (key, range) in [(1, 500...600), (3, 7100...7200)] {
                let entry = try await ByteCache(peers[0], "c").get(key.keyBytes)
                let remaining = try #require(entry?.ttl)
                #expect(range.contains(Int(remaining.components.seconds) + 1), "\(key): \(remaining)")
            }
        }
    }

    @Test func tierOptionDisablesTheTierAndIsValidated() async throws {
        source[1] = "loaded"
        try await withPeers(1, options: .reloadable().with(nearFor: .zero, tier: false)) { peers, caches in
            let reads = store.reads
            try await caches[0].expect(1, "loaded")
            #expect(caches[0].untyped.owner.backingStore == nil)
            #expect(store.reads == reads)
            let options = CacheOptions.strict.with(tier: true)
            let strict = peers[0].cache("s", key: Int.self, value: String.self, options: options)
            let error = try await expectError(.invalidConfiguration) { _ = try await strict.get(1) }
            #expect(error?.message.contains("strict") == true)
        }
        try await withCluster(of: 1) { peers in
            let cache = peers[0].cache("c", key: Int.self, value: String.self, options: .reloadable().with(tier: true))
            let error = try await expectError(.invalidConfiguration) { _ = try await cache.get(1) }
            #expect(error?.message.contains("`tier`") == true)
        }
    }

    /// The owner may be a `peercache-node` process, which has no loaders.
    @Test func callerWithALoaderLoadsOnATierMiss() async throws {
        source[1] = "loaded"
        for key in 0..<40 {
            source[key] = "loaded \(key)"
        }
        let source = source
        let store = store
        try await withCluster(of: 2, configure: { $0.tier = .store(store, timeout: .seconds(5)) }) { peers in
            _ = peers[0].cache("c", key: Int.self, value: String.self, options: .reloadable())
            let cache = peers[1].cache("c", key: Int.self, value: String.self) { source.load($0) }
            for key in 0..<20 {
                try await cache.expect(key, "loaded \(key)")
            }
            for (key, value) in try await cache.getMany(Array(20..<40)) {
                #expect(value == "loaded \(key)")
            }
        }
    }

}
