import PeerCacheCore
import PeerCacheStore
import PeerCacheStoreFixtures
import PeerCacheTestTools
import PeerCacheTestTraits
import PeerCacheWireSamples
import Testing

/// Tests adopting, transferring and releasing slots, and registering and clearing caches.
@Suite(.parallel) struct ByteStoreSlotTests {
    typealias Fixture = StoreFixture

    @Test func releasedSlotStartsWithoutEntriesOrWatermarks() throws {
        let fixture = try Fixture()
        let keys = (0..<500).map { fixture.key("\($0)") }
        for key in keys {
            fixture.apply(key, Fixture.stamp(5))
        }
        let dropped = fixture.drop(keys[0])
        #expect(dropped)
        fixture.store.release(fixture.slot)
        #expect(!fixture.store.isStored(fixture.slot))
        #expect(fixture.apply(keys[1], Fixture.stamp(9)) == .notReplica)
        #expect(fixture.store.memory.entries == 0)
        #expect(fixture.store.watermark(of: keys[0].id.bucket) == .zero)
        fixture.store.adopt(fixture.slot)
        // A later transfer may bring the same entries back, so no watermark may reject them.
        for key in keys {
            #expect(fixture.apply(key, Fixture.stamp(5)) == .stored)
        }
        #expect(fixture.store.checkInvariants() == nil)
    }

    /// During a transfer, the store checks incoming entries against the watermarks of the sending peers. It ignores the slot's existing
    /// watermarks, which other caches have raised.
    @Test func transferIgnoresExistingWatermarksOfSlot() throws {
        let fixture = try Fixture()
        let store = fixture.store
        let other = try store.register("others")
        func raiseWatermarks(to milliseconds: Int) {
            for bucket in BucketIndex.all(of: fixture.slot) {
                store.raiseWatermark(of: bucket, to: Fixture.stamp(milliseconds))
            }
        }
        let first = fixture.key("first")
        let second = fixture.key("second")
        var foreign = fixture.key("foreign")
        foreign.id.cache = other
        raiseWatermarks(to: 100)
        #expect(fixture.apply(first, Fixture.stamp(50)) == .discarded)
        store.beginTransfer(fixture.slot, [fixture.cache])
        #expect(fixture.apply(first, Fixture.stamp(50)) == .stored)
        #expect(fixture.apply(foreign, Fixture.stamp(99)) == .discarded)
        // One sending peer has dropped a tombstone, and reports a watermark of 70. A second peer missed that removal, and sends an entry
        // with an older stamp.
        raiseWatermarks(to: 70)
        #expect(fixture.apply(second, Fixture.stamp(60)) == .discarded)
        #expect(fixture.apply(second, Fixture.stamp(80)) == .stored)
        let isDropped = fixture.drop(second)
        #expect(isDropped)
        #expect(fixture.apply(second, Fixture.stamp(79)) == .discarded)
        // Entries that other caches drop during the transfer have no effect on this cache.
        #expect(fixture.apply(foreign, Fixture.stamp(200)) == .stored)
        let isForeignDropped = fixture.drop(foreign)
        #expect(isForeignDropped)
        #expect(fixture.knownStamp(second) == Fixture.stamp(80))
        // Restarting the transfer does not forget the entries that were dropped during it.
        store.beginTransfer(fixture.slot, [fixture.cache])
        #expect(fixture.apply(second, Fixture.stamp(79)) == .discarded)
        store.endTransfer(fixture.slot) { $0 == fixture.cache }
        #expect(fixture.storedInfo(first) != nil)
        #expect(fixture.storedInfo(second) == nil)
        #expect(fixture.apply(fixture.key("third"), Fixture.stamp(99)) == .discarded)
        #expect(store.checkInvariants() == nil)
    }

    @Test func releasingSlotEndsItsTransfer() throws {
        let fixture = try Fixture()
        let key = fixture.key("a")
        fixture.store.raiseWatermark(of: key.id.bucket, to: Fixture.stamp(100))
        fixture.store.beginTransfer(fixture.slot, [fixture.cache])
        fixture.store.release(fixture.slot) { $0 == fixture.cache }
        #expect(fixture.knownStamp(key) == Fixture.stamp(100))
        fixture.store.beginTransfer(fixture.slot, [fixture.cache])
        fixture.store.release(fixture.slot)
        fixture.store.adopt(fixture.slot)
        fixture.store.raiseWatermark(of: key.id.bucket, to: Fixture.stamp(10))
        #expect(fixture.knownStamp(key) == Fixture.stamp(10))
    }

    @Test func adoptIsIdempotent() throws {
        let fixture = try Fixture()
        let key = fixture.key("a")
        fixture.apply(key, Fixture.stamp(1))
        fixture.store.adopt(fixture.slot)
        #expect(fixture.storedInfo(key) != nil)
        #expect(fixture.store.memory.storedSlots == 1)
    }

    @Test func slotIsBlankUntilItHasEntriesOrWatermarks() throws {
        let fixture = try Fixture()
        let key = fixture.key("a")
        #expect(fixture.store.isEmpty(fixture.slot))
        fixture.apply(key, Fixture.stamp(5))
        #expect(!fixture.store.isEmpty(fixture.slot))
        let isDropped = fixture.drop(key)
        #expect(isDropped, "the watermark must remain to reject older entries from other peers")
        #expect(!fixture.store.isEmpty(fixture.slot), "the watermark must remain to reject older entries from other peers")
        fixture.store.release(fixture.slot)
        #expect(fixture.store.isEmpty(fixture.slot))
        fixture.store.adopt(fixture.slot)
        #expect(fixture.store.isEmpty(fixture.slot))
        fixture.store.raiseWatermark(of: BucketIndex(hash: key.id.hash), to: Fixture.stamp(1))
        #expect(!fixture.store.isEmpty(fixture.slot))
    }

    @Test func watermarkOnlyRisesAndOnlyAffectsItsBucket() throws {
        let fixture = try Fixture()
        let first = BucketIndex(hash: 0)
        let second = BucketIndex(hash: 1 << 47)
        fixture.store.raiseWatermark(of: first, to: Fixture.stamp(5))
        fixture.store.raiseWatermark(of: first, to: Fixture.stamp(4))
        #expect(fixture.store.watermark(of: first) == Fixture.stamp(5))
        #expect(fixture.store.watermark(of: second) == .zero)
        fixture.store.raiseWatermark(of: BucketIndex(hash: .max), to: Fixture.stamp(5))
        #expect(fixture.store.watermark(of: BucketIndex(hash: .max)) == .zero, "an absent slot has no watermarks")
    }

    @Test func iterationSeesStableEntriesOnceDespiteWritesBetweenBuckets() throws {
        for seed in Seeds.chosen(1...3) {
            var random = SeededRandom(seed: seed)
            let fixture = try Fixture()
            let stable = (0..<700).map { fixture.key("stable \($0)") }
            for key in stable {
                fixture.apply(key, Fixture.stamp(1))
            }
            var written = 0
            let seen = fixture.contents(of: fixture.slot) { _ in
                // Insert and drop entries each time the iteration moves to the next bucket. This resizes the index during the iteration.
                for _ in 0..<40 {
                    written += 1
                    fixture.apply(fixture.key("new \(written)"), Fixture.stamp(written))
                    let victim = fixture.key("new \(Int.random(in: 1...written, using: &random))")
                    _ = fixture.drop(victim)
                }
            }
            let hashes = seen.map(\.id.hash)
            #expect(hashes == hashes.sorted(), "replay: PEERCACHE_SEED=\(seed)")
            for key in stable {
                #expect(seen.count { $0.key == key.bytes } == 1, "replay: PEERCACHE_SEED=\(seed)")
            }
            #expect(fixture.store.checkInvariants() == nil)
        }
    }

    @Test func iterationDropsExpiredEntriesAndRaisesWatermark() throws {
        let fixture = try Fixture()
        let dead = fixture.key("dead")
        let alive = fixture.key("alive")
        fixture.apply(alive, Fixture.stamp(-10_000))  // Write this first, because a write drops expired entries.
        fixture.apply(dead, Fixture.stamp(-10_000), ttl: .seconds(1), now: Tick(Fixture.now.value &- 150))
        #expect(fixture.storedInfo(dead) != nil)
        #expect(fixture.contents(of: fixture.slot).map(\.key) == [alive.bytes])
        #expect(fixture.store.watermark(of: dead.id.bucket) == Fixture.stamp(-10_000))
    }

    @Test func slotThatIsNotHeldHasNoEntries() throws {
        let fixture = try Fixture()
        #expect(fixture.contents(of: Slot(hash: .max)).isEmpty)
    }

    // MARK: Caches

    @Test func registerReturnsStableIndexAndEnforcesLimits() throws {
        let fixture = try Fixture()
        #expect(try fixture.store.register("users") == fixture.cache)
        let other = try fixture.store.register("carts")
        #expect(other != fixture.cache)
        #expect(try fixture.store.register("carts") == other)
        #expect(throws: StoreError.cacheNameTooLong(bytes: 129, max: 128)) {
            try fixture.store.register(String(repeating: "x", count: 129))
        }
        for number in 2..<4096 {
            _ = try fixture.store.register("cache \(number)")
        }
        #expect(throws: StoreError.tooManyCaches(max: 4096)) { try fixture.store.register("one more") }
        #expect(fixture.store.checkInvariants() == nil)
    }

    @Test func equalKeysInDifferentCachesAreSeparateEntries() throws {
        let fixture = try Fixture()
        let other = try fixture.store.register("carts")
        let ownKey = TestKey("a", hash: 1, cache: fixture.cache)
        let otherKey = TestKey("a", hash: 1, cache: other)
        fixture.apply(ownKey, Fixture.stamp(1))
        fixture.apply(otherKey, Fixture.stamp(2))
        #expect(fixture.storedInfo(ownKey)?.stamp == Fixture.stamp(1))
        #expect(fixture.storedInfo(otherKey)?.stamp == Fixture.stamp(2))
    }

    @Test func clearedEntriesMissImmediatelyAndAreSweptLater() throws {
        let fixture = try Fixture(shards: 4)
        let other = try fixture.store.register("carts")
        let keys = (0..<2000).map { fixture.key("\($0)") }
        for (number, key) in keys.enumerated() {
            fixture.apply(key, Fixture.stamp(number))
        }
        fixture.apply(TestKey("a", hash: 1, cache: other), Fixture.stamp(0))
        let watermark = Fixture.stamp(1500)
        fixture.store.raiseClearWatermark(fixture.cache, to: watermark)
        fixture.store.raiseClearWatermark(fixture.cache, to: Fixture.stamp(3))
        #expect(fixture.store.clearWatermark(fixture.cache) == watermark)
        #expect(fixture.read(keys[1500]) == nil)
        #expect(fixture.storedInfo(keys[0]) == nil)
        #expect(fixture.read(keys[1501]) != nil)
        #expect(fixture.apply(keys[0], watermark) == .discarded)
        #expect(fixture.apply(keys[0], Stamp(clock: watermark.clock, origin: 2)) == .stored)
        #expect(fixture.store.memory.entries == 2001, "only the written key has been swept so far")
        var sweeps = 0
        while fixture.store.sweep(now: Fixture.now, bytesMax: 20_000) {
            sweeps += 1
        }
        #expect(sweeps > 3)
        #expect(fixture.store.usage(of: fixture.cache).entries == 500)
        #expect(fixture.store.usage(of: other).entries == 1)
        #expect(fixture.store.checkInvariants() == nil)
    }
}
