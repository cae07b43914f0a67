import PeerCacheCore
import PeerCacheStore
import PeerCacheStoreFixtures
import PeerCacheTestTools
import PeerCacheTestTraits
import PeerCacheWireSamples
import Testing

/// Tests that the store stays within its memory limit by evicting values, expiring entries and collecting tombstones.
@Suite(.parallel) struct ByteStoreMemoryTests {
    typealias Fixture = StoreFixture

    @Test func evictsLeastRecentlyUsedValue() throws {
        let fixture = try Fixture(limit: 1 << 20)
        let keys = (0..<7).map { fixture.key("\($0)") }
        for (number, key) in keys[..<5].enumerated() {
            fixture.apply(key, Fixture.stamp(number), bytes: 120_000)
        }
        #expect(fixture.store.memory.evictions == 0)
        _ = fixture.read(keys[0])
        let third = keys[2]
        let tooSmall = fixture.store.copy(third.id, third.bytes, into: .init(start: nil, count: 0), now: Fixture.now)
        #expect(tooSmall == fixture.storedInfo(third).map { .tooSmall($0) })
        _ = fixture.storedInfo(keys[1])  // This does not count as a use.
        fixture.apply(keys[3], Fixture.stamp(10), bytes: 120_000)
        // From least to most recently used, the order is now 1, 4, 0, 2, 3.
        fixture.apply(keys[5], Fixture.stamp(11), bytes: 120_000)
        fixture.apply(keys[6], Fixture.stamp(12), bytes: 120_000)
        let isStored = keys.map { fixture.storedInfo($0) != nil }
        let sixStored = [true, false, true, true, true, true, true]
        let fiveStored = [true, false, true, true, false, true, true]
        #expect(isStored == (fixture.store.memory.evictions == 1 ? sixStored : fiveStored))
        #expect(fixture.knownStamp(keys[1]) >= Fixture.stamp(1))
    }

    /// The test reads a set of keys in a loop, using exact LRU. If the set is too large for the store, every read misses. If the set fits,
    /// only the first round misses.
    @Test func loopHitsOnlyIfItFits() throws {
        let fixture = try Fixture(limit: 1 << 20)
        func hits(_ count: Int) -> Int {
            var hits = 0
            for round in 0..<4 {
                for number in 0..<count {
                    let key = fixture.key("\(count) \(number)")
                    if fixture.read(key) != nil {
                        hits += 1
                    } else {
                        fixture.apply(key, Fixture.stamp(round * 1000 + number), bytes: 100_000)
                    }
                }
            }
            return hits
        }
        #expect(hits(5) == 15)
        #expect(hits(9) == 0)
    }

    @Test func limitHoldsForAnyMixOfSizes() throws {
        for seed in Seeds.chosen(1...3) {
            var random = SeededRandom(seed: seed)
            let store = try ByteStore(limit: 1 << 20, shards: 4)
            let cache = try store.register("c")
            for index in 0..<Slot.count {
                Slot(index: index).map { store.adopt($0) }
            }
            let value = [UInt8](repeating: 1, count: 1 << 17)
            for step in 0..<12_000 {
                let sizeMax = [50, 100_000, 700, 5000][step / 3000]
                let key = TestKey("\(step % 3500)", hash: publicHash("\(step % 3500)"), cache: cache)
                let prefix = Array(value.prefix(Int.random(in: 0...sizeMax, using: &random)))
                let stamp = Fixture.stamp(step)
                let result = store.apply(key.id, key.bytes, value: prefix, stamp: stamp, ttl: nil, kind: .fill, now: Fixture.now)
                #expect(result == .stored, "replay: PEERCACHE_SEED=\(seed)")
                if step % 100 == 0 {
                    #expect(store.memory.usedBytes <= 1 << 20, "replay: PEERCACHE_SEED=\(seed)")
                }
                if step % 3000 == 2999 {
                    #expect(store.checkInvariants() == nil, "replay: PEERCACHE_SEED=\(seed)")
                    #expect(step < 3000 || store.memory.usedBytes > 900_000, "memory is used: \(store.memory)")
                }
            }
        }
    }

    @Test func oneShardCanUseAlmostAllMemory() throws {
        let fixture = try Fixture(limit: 8 << 20, shards: 2)
        for number in 0..<7000 {
            fixture.apply(fixture.key("\(number)"), Fixture.stamp(number), bytes: 800)
        }
        #expect(fixture.store.memory.evictions == 0)
    }

    @Test func emptyShardEvictsFromFullShards() throws {
        let fixture = try Fixture(limit: 1 << 20, shards: 4)
        for number in 0..<20 {
            fixture.apply(fixture.key("\(number)"), Fixture.stamp(number), bytes: 50_000)
        }
        let late = Slot(hash: .max)
        fixture.store.adopt(late)
        let later = Tick(Fixture.now.value &+ 1000)
        for number in 0..<8 {
            fixture.apply(fixture.key("\(number)", slot: late), Fixture.stamp(100 + number), bytes: 50_000, now: later)
        }
        #expect(fixture.contents(of: late).count == 8, "older values of other shards go first")
        #expect(fixture.store.checkInvariants() == nil)
    }

    @Test func sweepsShrinkStoreToLoweredLimit() throws {
        let fixture = try Fixture(limit: 64 << 20, shards: 4)
        for index in 0..<Slot.count {
            Slot(index: index).map { fixture.store.adopt($0) }
        }
        for number in 0..<20_000 {
            fixture.apply(TestKey("\(number)", hash: publicHash("\(number)"), cache: fixture.cache), Fixture.stamp(number), bytes: 900)
        }
        fixture.store.setLimit(0)
        #expect(fixture.store.memory.limit == 8 << 20)
        var sweeps = 0
        while fixture.store.sweep(now: Fixture.now, bytesMax: 1 << 20) {
            sweeps += 1
        }
        #expect(sweeps > 5)
        #expect(fixture.store.memory.usedBytes <= 8 << 20)
        #expect(fixture.store.memory.entries > 3000)
        #expect(fixture.store.checkInvariants() == nil)
    }

    @Test func expireDropsEntriesOfIdleStore() throws {
        let fixture = try Fixture()
        for number in 0..<3000 {
            fixture.apply(fixture.key("\(number)"), Fixture.stamp(0), ttl: number % 2 == 0 ? .seconds(1) : nil)
        }
        let before = fixture.store.memory.entryBytes
        let now = Tick(Fixture.now.value &+ 100)
        #expect(fixture.store.expire(now: Fixture.now, entriesMax: .max) == 0)
        var calls = 0
        while fixture.store.memory.entries > 1500, calls < 100 {
            #expect(fixture.store.expire(now: now, entriesMax: 50) <= 50)
            calls += 1
        }
        #expect(fixture.store.memory.expiries == 1500)
        #expect(calls <= 31)
        #expect(fixture.store.memory.entryBytes == before / 2)
        #expect(fixture.store.checkInvariants() == nil)
    }

    /// The tick counter wraps around, and a timer wheel starts at tick 0. Expiry must work whether the current tick is in the lower or the
    /// upper half of the counter's range.
    @Test func expiryWorksInBothHalvesOfTickRange() throws {
        for milliseconds in [1_700_000_000_000, 1_790_000_000_000, 1_924_145_348_500] as [UInt64] {
            let fixture = try Fixture()
            let key = fixture.key("a")
            let now = Tick(at: WallTime(milliseconds: milliseconds))
            fixture.apply(key, Stamp(clock: ClockReading(at: WallTime(milliseconds: milliseconds)), origin: 1), ttl: .seconds(60), now: now)
            #expect(fixture.read(key, now: now) != nil)
            #expect(fixture.store.expire(now: Tick(now.value &+ 900), entriesMax: .max) == 0)
            #expect(fixture.store.expire(now: Tick(now.value &+ 1000), entriesMax: .max) == 1)
        }
    }

    @Test func excessTombstonesAreCollectedOldestFirst() throws {
        let fixture = try Fixture(limit: 1 << 20)
        for number in 0..<1000 {
            fixture.applyTombstone(fixture.key("\(number)"), Fixture.stamp(number))
        }
        #expect(fixture.store.memory.tombstones == 1000)
        #expect(!fixture.store.sweep(now: Fixture.now, bytesMax: .max))
        #expect(fixture.store.usage(of: fixture.cache).bytes <= (1 << 20) / 20)
        #expect(fixture.storedInfo(fixture.key("0")) == nil)
        #expect(fixture.storedInfo(fixture.key("999")) != nil)
        #expect(fixture.apply(fixture.key("0"), Fixture.stamp(0)) == .discarded, "the watermark still rejects older writes")
        #expect(fixture.store.memory.collectedTombstones > 0)
    }

    @Test func floodOfRemovalsDoesNotEvictValues() throws {
        let fixture = try Fixture(limit: 1 << 20)
        for number in 0..<1000 {
            fixture.apply(fixture.key("v\(number)"), Fixture.stamp(number), bytes: 300)
        }
        for number in 0..<20_000 {
            fixture.applyTombstone(fixture.key("\(number)"), Fixture.stamp(5000 + number))
        }
        #expect(fixture.store.memory.entries == 1000, "\(fixture.store.memory)")
    }

    @Test func invalidLimitOrShardCountThrowsDescriptiveError() {
        #expect(throws: StoreError.limitTooSmall(bytes: 5, minimum: 1 << 20)) { try ByteStore(limit: 5, shards: nil) }
        #expect(throws: StoreError.invalidShards(count: 3, max: 16)) { try ByteStore(limit: 1 << 20, shards: 3) }
        #expect(throws: StoreError.invalidShards(count: 32, max: 16)) { try ByteStore(limit: 1 << 20, shards: 32) }
        #expect("\(StoreError.limitTooSmall(bytes: 5, minimum: 9))" == "memory limit is 5 bytes; the smallest allowed is 9 bytes")
    }
}
