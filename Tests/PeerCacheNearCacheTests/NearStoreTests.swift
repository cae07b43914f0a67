import PeerCacheNearCache
import PeerCacheCore
import Testing
import PeerCacheTestTraits

/// Tests the near cache's lookups, invalidation and eviction on a single thread.
@Suite(.parallel) struct NearStoreTests {
    @Test func entryIsFoundUntilItExpires() {
        let near = NearFixture()
        #expect(near.insert("k", 5, stamp: 3, expires: 100) == .stored)
        #expect(near.get("k", now: 99) == 5)
        #expect(near.get("k", now: 100) == nil)
        #expect(near.get("other") == nil)
        #expect(near.insert("late", expires: 7, now: 7) == .notStored)
        let usage = near.store.usage
        #expect(usage.entries == 1)
        #expect(usage.cost == 10 + 1 + NearStore.overheadBytes)
    }

    @Test func equalKeysInDifferentCachesAreSeparateEntries() {
        var near = NearFixture()
        near.insert("k", 1)
        near.cache = 2
        #expect(near.get("k") == nil)
        near.insert("k", 2)
        #expect(near.get("k") == 2)
        near.cache = 1
        #expect(near.get("k") == 1)
    }

    @Test(arguments: [0, 1, 19, 20, 21, 1024, 65_535])
    func keysOfAnyLengthAreStoredAndCompared(length: Int) {
        let near = NearFixture()
        let key = String(repeating: "x", count: length)
        let other = length == 0 ? "y" : String(repeating: "x", count: length - 1) + "y"
        let hash = NearFixture.hash(key)  // Both keys use this hash, so that only their bytes differ.
        #expect(near.insert(key, 1, hash: hash) == .stored)
        #expect(near.get(other, hash: hash) == nil)
        #expect(near.insert(other, 2, hash: hash) == .stored)
        #expect(near.get(key, hash: hash) == 1)
        #expect(near.get(other, hash: hash) == 2)
        #expect(near.get(key + "z", hash: hash) == nil)
        #expect(near.invalidate(key, upTo: 9, hash: hash))
        #expect(near.get(key, hash: hash) == nil)
        #expect(near.get(other, hash: hash) == 2)
    }

    /// A record packs an inline key into several words. A lookup must compare every byte in all of these words.
    @Test func keysThatDifferInOneByteAreDistinct() {
        for length in 1...24 {
            let near = NearFixture()
            let bytes = (0..<length).map { UInt8(97 + $0) }
            let key = String(decoding: bytes, as: UTF8.self)
            let hash = NearFixture.hash(key)
            #expect(near.insert(key, 1, hash: hash) == .stored)
            #expect(near.get(key, hash: hash) == 1)
            for position in 0..<length {
                var other = bytes
                other[position] = 33
                #expect(near.get(String(decoding: other, as: UTF8.self), hash: hash) == nil, "length \(length), byte \(position)")
            }
            for other in [bytes.dropLast(), bytes + [0]] {
                #expect(near.get(String(decoding: other, as: UTF8.self), hash: hash) == nil, "length \(length)")
            }
        }
    }

    @Test func insertThatIsNotStoredStillRemovesOlderEntry() {
        let near = NearFixture(entries: 10, cost: 8000)
        near.insert("k", 1, stamp: 1)
        #expect(near.insert("k", 2, stamp: 2, bytes: 1000) == .notStored)  // The value exceeds an eighth of the cost limit.
        #expect(near.get("k") == nil)
        #expect(near.store.usage.entries == 0)
        #expect(near.store.usage.cost == 0)
        #expect(near.insert(String(repeating: "x", count: 65_536)) == .notStored)
        #expect(near.insert("k", bytes: .max) == .notStored)
        #expect(near.insert("k", bytes: .min) == .stored)
        #expect(NearFixture(entries: 0).insert("k") == .notStored)
        #expect(NearFixture(cost: -5).insert("k") == .notStored)
    }

    @Test func olderStampIsSupersededAndEqualStampRenewsExpiry() {
        let near = NearFixture()
        near.insert("k", 1, stamp: 5, expires: 10)
        #expect(near.insert("k", 2, stamp: 4) == .superseded)
        #expect(near.get("k") == 1)
        #expect(near.insert("k", 3, stamp: 5, expires: 20) == .stored)
        #expect(near.get("k", now: 15) == 3)
        #expect(near.insert("k", 4, stamp: 6) == .stored)
        #expect(near.get("k", now: 15) == 4)
        #expect(near.store.usage.entries == 1)
    }

    /// The key is invalidated while a read is in flight, and then the stale response arrives.
    @Test func invalidatedValueCannotBeInsertedAgain() {
        let near = NearFixture()
        near.insert("k", 1, stamp: 5)
        #expect(near.invalidate("k", upTo: 8))
        #expect(near.get("k") == nil)
        #expect(near.insert("k", 1, stamp: 5) == .superseded)
        #expect(near.get("k") == nil)
        #expect(near.insert("k", 2, stamp: 8) == .stored)
        #expect(near.get("k") == 2)  // This is the write that caused the invalidation.
        #expect(!near.invalidate("k", upTo: 8))
        #expect(near.get("k") == 2)
        #expect(!near.invalidate("k", upTo: 3))
        #expect(near.insert("k", 1, stamp: 7) == .superseded)
        #expect(!near.invalidate("never held", upTo: 9))
        #expect(near.insert("never held", stamp: 8) == .superseded)
    }

    @Test func evictionAndRemoveAllDoNotRaiseWatermarks() {
        let near = NearFixture(entries: 1)
        near.insert("a", 1, stamp: 5)
        near.insert("b", 2, stamp: 9)
        #expect(near.get("a") == nil)
        #expect(near.insert("a", 1, stamp: 5) == .stored)
        #expect(near.get("b") == nil)
        near.store.removeAll()
        #expect(near.get("a") == nil)
        #expect(near.insert("a", 1, stamp: 5) == .stored)
    }

    @Test func clearingCacheTurnsOlderEntriesIntoMissesImmediately() {
        var near = NearFixture()
        for key in 1...100 {
            near.insert("\(key)", key, stamp: UInt64(key))
        }
        near.cache = 300
        near.insert("other cache", 7)
        near.store.raiseClearWatermark(1, to: Stamp(clock: ClockReading(rawValue: 50), origin: 1))
        #expect(near.get("other cache") == 7)
        near.cache = 1
        for key in 1...100 {
            #expect(near.get("\(key)") == (key > 50 ? key : nil))
        }
        #expect(near.insert("new", stamp: 50) == .superseded)
        #expect(near.insert("new", stamp: 51) == .stored)
        near.store.raiseClearWatermark(1, to: Stamp(clock: ClockReading(rawValue: 10), origin: 1))
        #expect(near.insert("newer", stamp: 50) == .superseded)
        near.store.raiseClearWatermark(.max, to: Stamp(clock: ClockReading(rawValue: 10), origin: 1))
        near.cache = .max
        #expect(near.insert("of a cache that cannot be") == .superseded)
        #expect(near.get("of a cache that cannot be") == nil)
        let dropped = near.store.sweep(now: .zero, entriesMax: 1000)
        #expect(dropped == 50)
        #expect(near.store.usage.entries == 52)
    }

    @Test func entriesOfPossiblyStaleSlotMissImmediatelyAndAreSweptLater() {
        let near = NearFixture()
        for key in 0..<400 {
            near.insert("\(key)", key)
        }
        func isSuspect(_ key: Int) -> Bool {
            let slot = Slot(hash: NearFixture.hash("\(key)"))
            return slot.index % 2 == 0 || slot == Slot(hash: NearFixture.hash("in flight"))
        }
        let inFlight = near.store.token(hash: NearFixture.hash("in flight"), cache: near.cache)
        let slot = Slot(hash: NearFixture.hash("in flight"))
        near.store.markPossiblyStale((0..<Slot.count).compactMap(Slot.init(index:)).filter { $0.index % 2 == 0 || $0 == slot })
        for key in 0..<400 {
            #expect((near.get("\(key)") == nil) == isSuspect(key))
        }
        // A response is rejected if its request was sent before the slot was marked as possibly stale. Responses to later requests are
        // stored.
        #expect(near.insert("in flight", token: inFlight) == .superseded)
        #expect(near.insert("in flight", 5, token: near.store.token(hash: NearFixture.hash("in flight"), cache: near.cache)) == .stored)
        #expect(near.get("in flight") == 5)
        let dropped = near.store.sweep(now: .zero, entriesMax: 1000)
        #expect(dropped == (0..<400).count(where: isSuspect))
        for key in 0..<400 {
            near.insert("\(key)", key + 1)
        }
        for key in 0..<400 {
            #expect(near.get("\(key)") == key + 1)
        }
    }

    @Test func markingCacheAsPossiblyStaleDoesNotAffectOtherCaches() {
        var near = NearFixture()
        for cache in 1...2 as ClosedRange<UInt16> {
            near.cache = cache
            near.insert("k", Int(cache))
        }
        let inFlight = near.store.token(hash: NearFixture.hash("in flight"), cache: 2)
        near.store.markPossiblyStale(cache: 2)
        #expect(near.get("k") == nil)
        #expect(near.insert("in flight", token: inFlight) == .superseded)
        #expect(near.insert("k", 3) == .stored)
        #expect(near.get("k") == 3)
        near.cache = 1
        #expect(near.get("k") == 1)
        near.store.markPossiblyStale(cache: .max)
        #expect(near.get("k") == 1)
    }

    @Test func invalidateByHashDropsOlderEntriesOfAllMatchingKeys() {
        let near = NearFixture(shards: 1)
        let hash = NearFixture.hash("k")
        for (key, stamp) in [("a", 1), ("b", 2), ("c", 3), ("a key of more than twenty bytes", 2)] as [(String, UInt64)] {
            near.insert(key, stamp: stamp, hash: hash)
        }
        near.store.invalidate(hash: hash, upTo: Stamp(clock: ClockReading(rawValue: 3), origin: 1))
        #expect(near.get("a key of more than twenty bytes", hash: hash) == nil)
        #expect(near.get("c", hash: hash) != nil)
        #expect(near.get("a", hash: hash) == nil)
        #expect(near.get("b", hash: hash) == nil)
        #expect(near.insert("a", stamp: 2, hash: hash) == .superseded)
    }

    @Test func sweepResumesWhereLastSweepStopped() {
        let near = NearFixture(entries: 10_000, cost: 1 << 30)
        for key in 0..<4000 {
            near.insert("\(key)", expires: key % 2 == 0 ? 50 : 100)
        }
        var dropped = 0
        for _ in 0..<100 {
            dropped += near.store.sweep(now: MonotonicTime(milliseconds: 60), entriesMax: 100)
        }
        #expect(dropped == 2000)
        #expect(near.store.usage.entries == 2000)
        for key in 0..<4000 {
            #expect((near.get("\(key)", now: 60) != nil) == (key % 2 == 1))
        }
        let none = near.store.sweep(now: MonotonicTime(milliseconds: 60), entriesMax: 0)
        #expect(none == 0)
        #expect(near.store.sweep(now: MonotonicTime(milliseconds: 60), entriesMax: .max) == 0, "this finishes the current pass")
        #expect(near.store.sweep(now: MonotonicTime(milliseconds: 100), entriesMax: .max) == 2000)
    }

    @Test(arguments: [1, 2, 16, 17])
    func hitGivesEntrySecondChance(shards: Int) {
        let near = NearFixture(entries: 400, cost: 1 << 30, shards: shards)
        for key in 0..<2000 {
            near.insert("\(key)", key)
            for hot in 0..<20 {
                _ = near.get("\(hot)")
            }
        }
        let retained = (0..<20).filter { (key: Int) in near.get("\(key)") != nil }.count
        #expect(retained == 20)
        #expect(near.store.usage.entries == 400)
    }

    /// Frequently used keys must stay cached during a scan of cold keys, even if they are not read until the scan ends. Plain CLOCK or LRU
    /// eviction would lose the frequently used keys.
    @Test(arguments: [1, 16]) func scanOfColdKeysDoesNotFlushStore(shards: Int) {
        let near = NearFixture(entries: 800, cost: 1 << 30, shards: shards)
        for round in 0..<4 {
            for key in 0..<400 where near.get("hot \(key)") == nil {
                near.insert("hot \(key)", key)
            }
            for key in 0..<600 where near.get("warm \(round) \(key)") == nil {
                near.insert("warm \(round) \(key)", key)
            }
        }
        for key in 0..<4000 {
            near.insert("cold \(key)", key)
        }
        let retained = (0..<400).filter { (key: Int) in near.get("hot \(key)") != nil }.count
        #expect(retained >= 300, "\(retained) of 400")
        // A new key is admitted after it has been used often enough.
        for _ in 0..<8 {
            for key in 0..<50 where near.get("new \(key)") == nil {
                near.insert("new \(key)", key)
            }
        }
        let admitted = (0..<50).filter { (key: Int) in near.get("new \(key)") != nil }.count
        #expect(admitted >= 45, "\(admitted) of 50")
        // Writes by this process bypass the admission filter.
        for key in 0..<50 {
            #expect(near.insert("written \(key)", key, isWrite: true) == .stored)
        }
    }

    @Test func tinyStoresRespectTheirLimits() {
        #expect(NearFixture(entries: 0, cost: 0).insert("k") == .notStored)
        let near = NearFixture(entries: 2, cost: 4096)
        for key in 0..<50 {
            #expect(near.insert("\(key)") == .stored)
        }
        #expect(near.store.usage.entries == 2)
    }

    /// The store holds at most 64 keys with the same hash. These keys therefore displace at most 64 other keys.
    @Test func collidingKeysDisplaceBoundedNumberOfOtherKeys() {
        let count = Tracked.Count()
        let near = NearFixture(entries: 100_000, cost: 1 << 30, shards: 1)
        for key in 0..<500 {
            near.insert("ordinary \(key)", key)
        }
        for key in 0..<10_000 {
            #expect(near.insert("hostile \(key)", key, count: count, hash: 0x5555_5555_0000_0003) == .stored)
            #expect(near.get("hostile \(key)", hash: 0x5555_5555_0000_0003) == key)
        }
        let retained = (0..<500).filter { (key: Int) in near.get("ordinary \(key)") == key }.count
        #expect(retained >= 500 - 64)
        #expect(count.value <= 64)
        #expect(near.store.usage.entries == retained + count.value)
        // The colliding keys form a long probe sequence. Add more entries, so that the index has to grow while it contains that sequence.
        for key in 500..<3000 {
            near.insert("ordinary \(key)", key)
        }
        let cached = (0..<10_000).filter { (key: Int) in near.get("hostile \(key)", hash: 0x5555_5555_0000_0003) == key }.count
        #expect(cached == count.value)
        #expect(cached > 0)
        for key in 0..<10_000 {
            near.invalidate("hostile \(key)", upTo: 2, hash: 0x5555_5555_0000_0003)
        }
        #expect(count.value == 0)
    }

    @Test func destroyingStoreReleasesItsObjects() {
        let count = Tracked.Count()
        do {
            let near = NearFixture()
            for key in 0..<500 {
                near.insert("a long key that has its own memory \(key)", count: count)
            }
            #expect(count.value == 500)
        }
        #expect(count.value == 0)
    }
}
