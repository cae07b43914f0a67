import PeerCacheCore
import PeerCacheStoreFixtures
import PeerCacheTestTraits
import Testing

@testable import PeerCacheStore

@Suite(.parallel) struct RetentionTests {
    private static let limit = 4 << 20

    private final class Subject {
        let store: ByteStore
        private var writes = 0

        init(policy: PolicyKind = .lru, shards: Int = 1) throws {
            store = try ByteStore(limit: RetentionTests.limit, policy: policy, shards: shards)
            store.adoptAllSlots()
        }

        func cache(_ name: String, _ retention: Retention) throws -> CacheIndex {
            let cache = try store.register(name)
            try store.setRetention(retention, of: cache)
            return cache
        }

        /// - Parameter kind: The kind of a write from another peer or a loader, or `nil` for a write at the owner.
        @discardableResult
        func write(_ number: Int, to cache: CacheIndex, bytes: Int = 2_000, ttl: Duration? = nil, kind: WriteKind? = nil) -> WriteResult {
            writes += 1
            let key = TestKey("\(number)", hash: publicHash("\(number)"), cache: cache)
            let value = [UInt8](repeating: 1, count: bytes)
            let stamp = StoreFixture.stamp(writes * 10)
            let now = Tick(at: stamp.time)
            if let kind {
                return store.apply(key.id, key.bytes, value: value, stamp: stamp, ttl: ttl, kind: kind, now: now)
            }
            return key.bytes.withUnsafeBytes { keyBytes in
                value.withUnsafeBytes { valueBytes in
                    store.set(key.id, keyBytes.bytes, value: valueBytes.bytes, ttl: ttl, now: now) { _ in stamp }.0
                }
            }
        }

        /// Returns how many of the values were stored.
        @discardableResult
        func fill(_ numbers: Range<Int>, in cache: CacheIndex, bytes: Int = 2_000, kind: WriteKind? = nil) -> Int {
            let count = numbers.count { write($0, to: cache, bytes: bytes, kind: kind) == .stored }
            #expect(store.checkInvariants() == nil)
            return count
        }

        func count(_ cache: CacheIndex) -> Int {
            store.usage(of: cache).entries
        }
    }

    @Test(arguments: PolicyKind.allCases, [1, 4]) func keptValuesDisplaceOthersAndThenStay(policy: PolicyKind, shards: Int) throws {
        let subject = try Subject(policy: policy, shards: shards)
        let pages = try subject.cache("pages", .reloadable)
        let uploads = try subject.cache("uploads", .evictable)
        let sessions = try subject.cache("sessions", .kept)
        subject.fill(0..<3_000, in: pages)

        let storedCount = subject.fill(0..<3_000, in: sessions)
        #expect(subject.store.usage(of: sessions).bytes > (Self.limit - subject.store.fixedBytes) / 2)
        #expect(subject.write(3_000, to: sessions) == .full(.store))
        #expect(subject.fill(3_000..<6_000, in: pages) == 3_000)
        #expect(subject.fill(0..<3_000, in: uploads) == 3_000)
        #expect(subject.fill(0..<storedCount, in: sessions) == storedCount)
        #expect(subject.count(sessions) == storedCount)
        #expect(subject.store.takeLossCount(of: sessions) == 0)
    }

    @Test(arguments: PolicyKind.allCases) func floodOfTinyValuesLeavesRoomForAnotherCache(policy: PolicyKind) throws {
        let subject = try Subject(policy: policy)
        let counters = try subject.cache("counters", .kept)
        let sessions = try subject.cache("sessions", .kept)
        #expect(subject.fill(0..<40_000, in: counters, bytes: 1) < 40_000)
        #expect(subject.fill(0..<200, in: sessions) == 200)
    }

    @Test func growingValuesLeaveRoomForAnotherCache() throws {
        let subject = try Subject()
        let lists = try subject.cache("lists", .kept)
        let sessions = try subject.cache("sessions", .kept)
        #expect(subject.fill(100..<350, in: sessions) == 250)
        subject.fill(0..<100, in: lists)
        #expect(subject.fill(0..<100, in: lists, bytes: 50_000) < 100)
        #expect(subject.count(lists) == 100)
        #expect(subject.fill(0..<100, in: sessions, bytes: 200) == 100)
    }

    @Test func floodOfEmptyValuesLeavesRoomForAnotherCache() throws {
        let subject = try Subject()
        let seen = try subject.cache("seen", .kept)
        let sessions = try subject.cache("sessions", .kept)
        subject.fill(0..<250, in: sessions)
        #expect(subject.fill(0..<40_000, in: seen, bytes: 0) < 40_000)
        #expect(subject.fill(250..<300, in: sessions) == 50)
    }

    @Test func handoffThatOverfillsTheStoreBlocksNoSmallerCache() throws {
        let subject = try Subject()
        let drafts = try subject.cache("drafts", .kept)
        let sessions = try subject.cache("sessions", .kept)
        let limits = try subject.cache("limits", .selfEvicting)
        try subject.store.setQuota(limits, ByteStore.quotaMin)
        subject.fill(0..<100, in: sessions)
        subject.fill(0..<100, in: limits, bytes: 16)
        #expect(subject.fill(0..<3_000, in: drafts, kind: .explicit) < 3_000)

        #expect(subject.write(3_000, to: drafts) == .full(.store))
        #expect(subject.fill(100..<120, in: sessions) == 20)
        subject.fill(100..<200, in: limits, bytes: 16)
        #expect(subject.count(limits) == 200)
    }

    @Test func sessionStoreThatAHandoffHasOverfilledTakesLogoutMarkers() throws {
        let subject = try Subject()
        let sessions = try subject.cache("sessions", .preferred)
        #expect(subject.fill(0..<3_000, in: sessions, kind: .explicit) < 3_000)
        #expect(subject.write(3_000, to: sessions, bytes: 1) == .full(.store))
        // Together, these take more than the last session has left.
        for number in 4_000..<4_050 {
            #expect(subject.write(number, to: sessions, bytes: 0, ttl: .seconds(600)) == .stored)
        }
    }

    @Test func valuesFromOtherPeersAreCountedIfTheyDoNotFit() throws {
        let subject = try Subject()
        let sessions = try subject.cache("sessions", .kept)
        let replicatedCount = subject.fill(0..<4_000, in: sessions, kind: .explicit)
        #expect(subject.fill(4_000..<4_100, in: sessions, kind: .fill) == 0)
        #expect(subject.count(sessions) == replicatedCount)
        #expect(subject.store.takeLossCount(of: sessions) == 4_000 - subject.count(sessions))
        #expect(subject.store.takeLossCount(of: sessions) == 0)
    }

    /// Short values are overwritten in place.
    @Test(arguments: [50, 2_000]) func writeKeepsAValueThatWasLoaded(bytes: Int) throws {
        let subject = try Subject()
        let carts = try subject.cache("carts", .keptUnlessLoaded)
        let uploads = try subject.cache("uploads", .evictable)
        subject.fill(0..<200, in: carts, bytes: bytes, kind: .fill)
        subject.fill(0..<100, in: carts, bytes: bytes)
        subject.fill(0..<30, in: carts, bytes: bytes, kind: .fill)
        subject.fill(0..<8_000, in: uploads)
        #expect(subject.count(carts) == 70)
    }

    @Test(arguments: PolicyKind.allCases) func changedRetentionAppliesToStoredValues(policy: PolicyKind) throws {
        let subject = try Subject(policy: policy)
        let carts = try subject.cache("carts", .reloadable)
        let pages = try subject.cache("pages", .reloadable)
        subject.fill(0..<600, in: carts)
        try subject.store.setRetention(.kept, of: carts)
        try subject.store.setQuota(carts, ByteStore.quotaMin)
        #expect(subject.write(600, to: carts) == .full(.quota))
        subject.fill(0..<4_000, in: pages)
        #expect(subject.count(carts) == 600)

        try subject.store.setRetention(.reloadable, of: carts)
        #expect(subject.write(600, to: carts) == .stored)
        #expect(subject.count(carts) < 600)
        #expect(subject.store.checkInvariants() == nil)
    }

    @Test(arguments: [ByteStore.quotaMin, 2 * limit]) func selfEvictingCacheIsEvictedOnlyByItself(quota: Int) throws {
        let subject = try Subject()
        let limits = try subject.cache("limits", .selfEvicting)
        let uploads = try subject.cache("uploads", .evictable)
        let sessions = try subject.cache("sessions", .kept)
        try subject.store.setQuota(limits, quota)
        #expect(subject.fill(0..<3_000, in: limits) == 3_000)
        let storedCount = subject.count(limits)
        #expect(subject.fill(0..<3_000, in: uploads) == 3_000)
        #expect(subject.fill(0..<200, in: sessions) == 200)
        #expect(subject.count(limits) == storedCount)
    }
}
