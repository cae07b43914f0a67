@testable import PeerCacheCore
@testable import PeerCacheStore
import PeerCacheStoreFixtures
import PeerCacheTestTraits
import Testing

/// Tests the eviction policies as part of a store, and the quotas of caches.
@Suite(.parallel) struct ByteStorePolicyTests {
    /// A store that holds all slots, with helpers that read and write numbered keys.
    private final class Subject {
        let store: ByteStore
        private var stamp = StoreFixture.milliseconds << 16

        init(_ policy: PolicyKind, limit: Int = 2 << 20, shards: Int = 2) throws {
            store = try ByteStore(limit: limit, policy: policy, shards: shards)
            for index in 0..<Slot.count {
                Slot(index: index).map { store.adopt($0) }
            }
        }

        func key(_ number: Int, _ cache: CacheIndex) -> TestKey {
            TestKey("\(number)", hash: publicHash("\(number)"), cache: cache)
        }

        /// Reads a key and stores a value if it misses. Returns whether the read was a hit.
        func get(_ number: Int, _ cache: CacheIndex, bytes: Int = 1000) -> Bool {
            let key = key(number, cache)
            if read(key) {
                return true
            }
            write(key, bytes: bytes, kind: .fill)
            return false
        }

        func read(_ key: TestKey) -> Bool {
            store.withValue(key.id, key.bytes, now: StoreFixture.now) { info, _ in info } != nil
        }

        @discardableResult
        func write(_ key: TestKey, bytes: Int = 1000, kind: WriteKind = .explicit) -> WriteResult {
            stamp += 1
            let value = [UInt8](repeating: UInt8(truncatingIfNeeded: stamp), count: bytes)
            return store.apply(
                key.id,
                key.bytes,
                value: value,
                stamp: Stamp(clock: ClockReading(rawValue: stamp), origin: 1),
                ttl: nil,
                kind: kind,
                now: StoreFixture.now
            )
        }
    }

    /// Hot keys are read repeatedly, followed by a scan of far more cold keys than fit. The hot keys survive, except with LRU.
    @Test(arguments: PolicyKind.allCases)
    func scanDoesNotFlushHotKeys(policy: PolicyKind) throws {
        let subject = try Subject(policy)
        let cache = try subject.store.register("items")
        for _ in 0..<6 {
            for number in 0..<300 {
                _ = subject.get(number, cache)
            }
        }
        for number in 1000..<9000 {
            _ = subject.get(number, cache)
        }
        let hits = (0..<300).count { subject.read(subject.key($0, cache)) }
        #expect(policy == .lru ? hits == 0 : hits > 250, "\(hits) of 300")
        #expect(subject.store.checkInvariants() == nil)
    }

    /// An explicit write must be readable afterwards, however rarely its key has been used.
    @Test(arguments: PolicyKind.allCases)
    func explicitWriteIsAlwaysReadable(policy: PolicyKind) throws {
        let subject = try Subject(policy)
        let cache = try subject.store.register("items")
        for _ in 0..<6 {
            for number in 0..<2000 {
                _ = subject.get(number, cache)
            }
        }
        for number in 5000..<9000 {
            let key = subject.key(number, cache)
            #expect(subject.write(key) == .stored)
            #expect(subject.read(key))
        }
    }

    /// The sketch counts against the limit, even if it has to grow while the store is full.
    @Test func sketchGrowsWithinLimitOfFullStore() throws {
        let subject = try Subject(.tinyLFU, limit: 4 << 20, shards: 1)
        let cache = try subject.store.register("items")
        for number in 0..<100 {
            subject.write(subject.key(number, cache), bytes: 100_000)
        }
        for number in 1000..<40_000 {
            subject.write(subject.key(number, cache), bytes: 20)
            if number % 100 == 0 {
                _ = subject.store.sweep(now: StoreFixture.now, bytesMax: 1 << 20)
            }
            #expect(subject.store.memory.usedBytes <= 4 << 20)
        }
        #expect(subject.store.checkInvariants() == nil)
        let policyBytes = subject.store.lockedShards[0].withLock { $0.order.heapCharge + $0.order.pages * Arena.pageCharge }
        #expect(policyBytes > subject.store.memory.entries * 3, "\(policyBytes) bytes")
    }

    /// Some internal tables grow with the number of entries. A full store must make room for these tables without evicting most of its
    /// values.
    @Test(arguments: PolicyKind.allCases) func fullStoreStaysFullWhileTablesGrow(policy: PolicyKind) throws {
        let subject = try Subject(policy, limit: 8 << 20, shards: 2)
        let cache = try subject.store.register("items")
        for number in 0..<40_000 {
            subject.write(subject.key(number, cache), bytes: 1_000 - number / 50)
        }
        for round in 0..<100 {
            // Write smaller values than before, so that the number of entries grows.
            for number in 0..<500 {
                subject.write(subject.key(50_000 + 500 * round + number, cache), bytes: 100)
            }
            _ = subject.store.sweep(now: StoreFixture.now, bytesMax: 32 << 20)
            let memory = subject.store.memory
            #expect(memory.usedBytes > memory.limit * 9 / 10, "round \(round): \(memory.usedBytes) of \(memory.limit) bytes")
        }
        #expect(subject.store.checkInvariants() == nil)
    }

    @Test(arguments: PolicyKind.allCases)
    func quotaLimitsCacheWithoutAffectingOtherCaches(policy: PolicyKind) throws {
        let subject = try Subject(policy, limit: 8 << 20)
        let small = try subject.store.register("small")
        let large = try subject.store.register("large")
        try subject.store.setQuota(small, 1 << 20)
        for number in 0..<2000 {
            subject.write(subject.key(number, large))
        }
        for number in 0..<20_000 {
            #expect(subject.write(subject.key(number, small)) == .stored)
            #expect(subject.store.usage(of: small).valueBytes <= 1 << 20)
        }
        #expect(subject.store.usage(of: small).entries > 900)
        #expect(subject.store.usage(of: large).entries == 2000)
        #expect(subject.store.checkInvariants() == nil)
    }

    /// When a cache gets a quota, its entries move into separate eviction lists. When the quota is removed, they move back to the shared
    /// lists.
    @Test(arguments: PolicyKind.allCases)
    func quotaCanBeSetChangedAndRemoved(policy: PolicyKind) throws {
        let subject = try Subject(policy, limit: 8 << 20)
        let one = try subject.store.register("one")
        let other = try subject.store.register("other")
        for number in 0..<2000 {
            subject.write(subject.key(number, one))
            subject.write(subject.key(number, other))
        }
        let before = subject.store.memory.usedBytes
        try subject.store.setQuota(one, 1 << 20)
        #expect(subject.store.usage(of: one).bytes <= 1 << 20)
        #expect(subject.store.usage(of: other).entries == 2000)
        #expect(subject.store.checkInvariants() == nil)
        try subject.store.setQuota(one, 2 << 20)
        for number in 0..<2000 {
            subject.write(subject.key(number, one))
        }
        #expect((1 << 20...2 << 20).contains(subject.store.usage(of: one).bytes))
        try subject.store.setQuota(one, nil)
        for number in 0..<2000 {
            subject.write(subject.key(number, one))
        }
        #expect(subject.store.usage(of: one).entries == 2000)
        #expect(subject.store.checkInvariants() == nil)
        #expect(subject.store.memory.usedBytes <= before)
    }

    /// A quota only limits values, so a cache's tombstones may take more memory than its quota.
    @Test func tombstonesDoNotCountAgainstQuota() throws {
        let subject = try Subject(.lru, limit: 64 << 20, shards: 4)
        let cache = try subject.store.register("items")
        try subject.store.setQuota(cache, 1 << 20)
        for number in 0..<300 {
            subject.write(subject.key(number, cache))
        }
        for number in 1000..<21_000 {
            let key = subject.key(number, cache)
            _ = subject.store.remove(
                key.id,
                key.bytes,
                keep: Tick(StoreFixture.now.value &+ 10_000),
                now: StoreFixture.now
            ) { max($0, StoreFixture.stamp(number)) }
        }
        #expect(subject.store.usage(of: cache).bytes > 1 << 20)
        #expect((0..<300).allSatisfy { subject.read(subject.key($0, cache)) })
    }

    /// A value that is larger than the quota is not stored. The write removes the key's previous value, but does not evict other keys.
    @Test func valueLargerThanQuotaIsNotStored() throws {
        let subject = try Subject(.lru, limit: 64 << 20)
        let cache = try subject.store.register("items")
        try subject.store.setQuota(cache, 1 << 20)
        for number in 0..<500 {
            subject.write(subject.key(number, cache))
        }
        #expect(subject.write(subject.key(3, cache), bytes: 2 << 20) == .discarded)
        #expect(subject.store.usage(of: cache).entries == 499)
        #expect(!subject.read(subject.key(3, cache)))
    }

    /// Setting a quota on a full cache must evict evenly from all shards. Later writes could not correct an imbalance, because a write
    /// evicts only from its own shard.
    @Test(arguments: PolicyKind.allCases)
    func quotaIsSharedEvenlyAmongShards(policy: PolicyKind) throws {
        let subject = try Subject(policy, limit: 64 << 20, shards: 8)
        let cache = try subject.store.register("items")
        for number in 0..<8000 {
            subject.write(subject.key(number, cache))
        }
        try subject.store.setQuota(cache, 2 << 20)
        let before = subject.store.memory.entries
        for number in 0..<40_000 {
            _ = subject.get(number % 3000, cache)
        }
        var counts = [Int](repeating: 0, count: 8)
        for number in 0..<8000 where subject.store.storedInfo(subject.key(number, cache).id, subject.key(number, cache).bytes) != nil {
            counts[subject.key(number, cache).id.slot.index / (Slot.count / 8)] += 1
        }
        #expect(counts.allSatisfy { (before / 8 / 2...before / 8 * 2).contains($0) }, "\(counts) of \(before)")
    }

    /// Frequently used values keep their priority when their cache gets a quota.
    @Test(arguments: PolicyKind.allCases)
    func hotValuesSurviveSettingQuota(policy: PolicyKind) throws {
        let subject = try Subject(policy, limit: 8 << 20, shards: 1)
        let cache = try subject.store.register("items")
        for _ in 0..<6 {
            for number in 0..<600 {
                _ = subject.get(number, cache)
            }
        }
        for number in 1000..<9000 {
            _ = subject.get(number, cache)
        }
        for _ in 0..<6 {
            for number in 0..<600 {
                _ = subject.get(number, cache)
            }
        }
        try subject.store.setQuota(cache, 1 << 20)
        let hot = (0..<600).count { subject.read(subject.key($0, cache)) }
        #expect(hot > 550, "\(hot) of 600")
    }

    /// When the limit drops sharply, the eviction policy's tables must shrink too.
    @Test(arguments: PolicyKind.allCases)
    func muchLowerLimitLeavesRoomForValues(policy: PolicyKind) throws {
        let subject = try Subject(policy, limit: 4 << 30, shards: 32)
        let cache = try subject.store.register("items")
        for number in 0..<20_000 {
            subject.write(subject.key(number, cache), bytes: 20)
        }
        subject.store.setLimit(8 << 20)
        for _ in 0..<200 {
            _ = subject.store.sweep(now: StoreFixture.now, bytesMax: 32 << 20)
        }
        #expect(subject.store.memory.usedBytes <= 8 << 20)
        #expect(subject.store.memory.entries > 10_000)
        #expect(subject.write(subject.key(1, cache)) == .stored)
    }

    @Test func setQuotaRejectsTooManyQuotasAndRaisesSmallOnes() throws {
        let subject = try Subject(.lru, limit: 64 << 20)
        for number in 0..<64 {
            try subject.store.setQuota(try subject.store.register("\(number)"), 1)
        }
        let last = try subject.store.register("last")
        #expect(throws: StoreError.tooManyQuotas(max: 64)) { try subject.store.setQuota(last, 1 << 20) }
        for number in 0..<900 {
            subject.write(subject.key(number, CacheIndex(3)))
        }
        #expect(subject.store.usage(of: CacheIndex(3)).entries == 900)
        try subject.store.setQuota(CacheIndex(999), 1)  // An unknown cache is ignored.
        #expect(subject.store.checkInvariants() == nil)
    }
}
