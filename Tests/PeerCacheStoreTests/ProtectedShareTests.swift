import PeerCacheCore
import PeerCacheStoreFixtures
import PeerCacheTestTraits
import Testing

@testable import PeerCacheStore

@Suite(.parallel) struct ProtectedShareTests {
    private static let limit = 4 << 20

    private final class Subject {
        let store: ByteStore
        let pages: CacheIndex
        let claims: CacheIndex
        private var writes = 0

        init(policy: PolicyKind = .lru, shards: Int = 1) throws {
            let store = try ByteStore(limit: ProtectedShareTests.limit, policy: policy, shards: shards)
            self.store = store
            pages = try store.register("pages")
            claims = try store.register("claims")
            store.adoptAllSlots()
        }

        func add(_ count: Int, to cache: CacheIndex, bytes: Int = 2_000) {
            let value = [UInt8](repeating: 1, count: bytes)
            var stored = 0
            for _ in 0..<count {
                writes += 1
                let key = TestKey("\(writes)", hash: publicHash("\(writes)"), cache: cache)
                let stamp = StoreFixture.stamp(writes * 10)
                let now = Tick(at: stamp.time)
                if store.apply(key.id, key.bytes, value: value, stamp: stamp, ttl: nil, kind: .explicit, now: now) == .stored {
                    stored += 1
                }
            }
            #expect(stored == count)
            #expect(store.checkInvariants() == nil)
        }
    }

    @Test(arguments: PolicyKind.allCases, [1, 4]) func idleValuesSurviveAFullStore(policy: PolicyKind, shards: Int) throws {
        let subject = try Subject(policy: policy, shards: shards)
        subject.add(100, to: subject.claims, bytes: 50)
        try subject.store.protect(subject.claims, in: .claims)
        subject.add(4_000, to: subject.pages)
        subject.add(100, to: subject.claims, bytes: 50)
        subject.add(4_000, to: subject.pages)
        #expect(subject.store.usage(of: subject.claims).entries == 200)
    }

    @Test func floodKeepsOnlyItsShareAndSparesOtherShares() throws {
        let subject = try Subject()
        let singletons = try subject.store.register("singletons")
        try subject.store.protect(singletons, in: .singletons)
        try subject.store.protect(subject.claims, in: .claims)
        subject.add(10, to: singletons, bytes: 50)
        subject.add(3_000, to: subject.claims)
        subject.add(4_000, to: subject.pages)
        let bytes = subject.store.usage(of: subject.claims).bytes
        #expect(bytes <= Self.limit / 8)
        #expect(bytes > Self.limit / 9)
        #expect(subject.store.usage(of: singletons).entries == 10)
    }

    @Test func quotaCanBeAddedAndRemovedWithoutLosingTheShare() throws {
        let subject = try Subject()
        try subject.store.setQuota(subject.claims, ByteStore.quotaMin)
        try subject.store.protect(subject.claims, in: .claims)
        subject.add(100, to: subject.claims, bytes: 50)
        try subject.store.setQuota(subject.claims, nil)
        subject.add(4_000, to: subject.pages)
        #expect(subject.store.usage(of: subject.claims).entries == 100)
        try subject.store.setQuota(subject.claims, ByteStore.quotaMin)
        subject.add(1_000, to: subject.claims)
        #expect(subject.store.usage(of: subject.claims).bytes <= ByteStore.quotaMin)
    }
}
