import PeerCacheCore
import PeerCacheStore
import PeerCacheTesting
import Testing

@testable import PeerCache
@testable import PeerCacheEngine
@testable import PeerCacheTestSupport
import PeerCacheTestTraits

/// Tests that values stored together expire at different times, and that all replicas of a value expire together.
@Suite(.simulated, .timeLimit(.minutes(2))) struct TTLJitterTests {
    private static let keys = Array(0..<120)

    /// Returns each key's lifetime, which is the number of milliseconds between its stamp and its expiry. Also checks that all replicas
    /// agree on the expiry.
    private func lifetimes(_ keys: [Int], _ fixture: LoadingFixture) async throws -> [Int] {
        var ttls: [Int] = []
        for key in keys {
            var expiries: [(stamp: Stamp, expiry: Tick?)] = []
            try await eventually("all replicas have key \(key)") {
                expiries = fixture.caches.compactMap { cache in
                    cache.untyped.descriptor.key(key.keyBytes).withView { cache.untyped.entries.storedInfo($0) }.map {
                        ($0.stamp, $0.expiry)
                    }
                }
                return expiries.count == fixture.caches.count && Set(expiries.map(\.stamp)).count == 1
            }
            #expect(Set(expiries.map(\.expiry)).count == 1, "the replicas of key \(key) expire at different times")
            guard let (stamp, expiry) = expiries.first, let expiry else {
                Issue.record("key \(key) has no expiry")
                continue
            }
            ttls.append(Int(Tick(at: stamp.time).distance(to: expiry)) * Int(Tick.length.milliseconds))
        }
        return ttls
    }

    private func expectJitter(_ ttls: [Int], sourceLocation: SourceLocation = #_sourceLocation) {
        // The bounds allow for the store's 64 ms clock resolution, and for the delay between sending a batch and storing it.
        #expect(ttls.allSatisfy { 29_800...60_064 ~= $0 }, "\(ttls)", sourceLocation: sourceLocation)
        #expect(Set(ttls.map { $0 / 3_000 }).count >= 8, "\(ttls)", sourceLocation: sourceLocation)
    }

    @Test(arguments: LoadingFixture.Kind.allCases) func valuesStoredTogetherExpireAtDifferentTimes(kind: LoadingFixture.Kind) async throws {
        try await LoadingFixture.with(
            kind,
            {
                $0.ttlJitter = 0.5
                $0.staleFor = .zero
            }
        ) { fixture in
            let cache = fixture.caches[0]
            let keys = Self.keys
            fixture.source.answers(.value("loaded"))
            #expect(try await cache.getMany(keys).count == keys.count)
            expectJitter(try await lifetimes(keys, fixture))
            try await cache.setMany(Dictionary(uniqueKeysWithValues: keys.map { ($0, "set") }))
            expectJitter(try await lifetimes(keys, fixture))
            for key in keys {
                try await cache.set(key, "again")
            }
            expectJitter(try await lifetimes(keys, fixture))
            for key in keys {
                try await cache.set(key, "exact", ttl: .seconds(50))
            }
            #expect(try await lifetimes(keys, fixture).allSatisfy { 49_900...50_064 ~= $0 })
        }
    }

    @Test func updateAndGetOrLoadApplyJitter() async throws {
        try await LoadingFixture.with(
            .fast,
            {
                $0.ttlJitter = 0.5
                $0.staleFor = .zero
            }
        ) { fixture in
            let cache = fixture.caches[0]
            let keys = Self.keys
            for key in keys {
                try await cache.update(key) { $0 = "new" }
            }
            expectJitter(try await lifetimes(keys, fixture))
            for key in keys {
                #expect(try await cache.getOrLoad(key + 1000) { "mine" } == "mine")
            }
            expectJitter(try await lifetimes(keys.map { $0 + 1000 }, fixture))
        }
    }

    @Test(arguments: [-0.1, 1, .nan, .infinity]) func outOfRangeJitterIsRejected(jitter: Double) async throws {
        let error = #expect(throws: PeerCacheError.self) {
            try CacheOptions.reloadable().with(ttlJitter: jitter).validate(cache: "c", canLoadOwnKeys: true)
        }
        #expect(error?.code == .invalidConfiguration)
        #expect(error?.message.contains("ttlJitter") == true)
    }
}
