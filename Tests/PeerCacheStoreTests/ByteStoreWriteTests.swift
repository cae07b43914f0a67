import PeerCacheCore
import PeerCacheStoreFixtures
import PeerCacheTestTools
import PeerCacheWireSamples
import Testing

@testable import PeerCacheStore
import PeerCacheTestTraits

/// Tests how the store orders writes by their stamps, and how it handles writes that it cannot store.
@Suite(.parallel) struct ByteStoreWriteTests {
    typealias Fixture = StoreFixture

    @Test func highestStampWinsRegardlessOfOrderAndDuplicates() throws {
        for seed in Seeds.chosen(1...20) {
            var random = SeededRandom(seed: seed)
            let fixture = try Fixture()
            let key = fixture.key("a")
            for _ in 0..<4 {
                for offset in (1...30).shuffled(using: &random) {
                    let stamp = Fixture.stamp(offset)
                    let before = fixture.storedInfo(key)?.stamp ?? .zero
                    let result = offset % 5 == 0 ? fixture.applyTombstone(key, stamp) : fixture.apply(key, stamp)
                    #expect(result == (stamp >= before ? .stored : .superseded), "replay: PEERCACHE_SEED=\(seed)")
                }
            }
            #expect(fixture.storedInfo(key)?.stamp == Fixture.stamp(30))
            #expect(fixture.storedInfo(key)?.isTombstone == true)
            #expect(fixture.read(key) == nil)
        }
    }

    @Test func droppedEntryCannotBeRestored() throws {
        let fixture = try Fixture()
        let key = fixture.key("a")
        fixture.apply(key, Fixture.stamp(5))
        let dropped = fixture.drop(key)
        #expect(dropped)
        #expect(fixture.apply(key, Fixture.stamp(5)) == .discarded)
        #expect(fixture.apply(key, Fixture.stamp(4)) == .discarded)
        #expect(fixture.knownStamp(key) == Fixture.stamp(5))
        #expect(fixture.apply(key, Fixture.stamp(6)) == .stored)
    }

    @Test func writeThatIsNotStoredStillRemovesOldValue() throws {
        let fixture = try Fixture(limit: 1 << 20)
        let key = fixture.key("a")
        fixture.apply(key, Fixture.stamp(1))
        #expect(fixture.apply(key, Fixture.stamp(2), bytes: 1 << 17 | 1) == .discarded)
        #expect(fixture.storedInfo(key) == nil)
        #expect(fixture.knownStamp(key) == Fixture.stamp(2))
        #expect(fixture.apply(key, Fixture.stamp(3), bytes: 1 << 17) == .stored)
        #expect(fixture.apply(key, Fixture.stamp(4), ttl: .seconds(-1)) == .discarded)
        #expect(fixture.knownStamp(key) == Fixture.stamp(4))
        let long = fixture.key(String(repeating: "k", count: 1025))
        #expect(fixture.apply(long, Fixture.stamp(9)) == .discarded)
        #expect(fixture.knownStamp(long) == Fixture.stamp(9))
        #expect(fixture.apply(fixture.key(String(repeating: "k", count: 1024)), Fixture.stamp(10)) == .stored)
    }

    @Test func makeStampReceivesLatestKnownStampAndLowerStampIsRejected() throws {
        let fixture = try Fixture()
        let key = fixture.key("a")
        fixture.store.raiseWatermark(of: key.id.bucket, to: Fixture.stamp(3))
        let value: [UInt8] = [1]
        func set(_ stamp: Stamp) -> (WriteResult, Stamp, latestKnownStamp: Stamp) {
            var seen = Stamp.zero
            let (result, final) = fixture.store.set(
                key.id,
                key.bytes,
                value: value,
                ttl: nil,
                now: Fixture.now
            ) {
                seen = $0
                return stamp
            }
            return (result, final, seen)
        }
        #expect(set(Fixture.stamp(2)) == (.discarded, Fixture.stamp(2), Fixture.stamp(3)))
        #expect(set(Fixture.stamp(4)) == (.stored, Fixture.stamp(4), Fixture.stamp(3)))
        #expect(set(Fixture.stamp(3)) == (.superseded, Fixture.stamp(3), Fixture.stamp(4)))
        #expect(fixture.storedInfo(key)?.stamp == Fixture.stamp(4))
        let (result, stamp) = fixture.store.remove(key.id, key.bytes, keep: Tick(Fixture.now.value &+ 9), now: Fixture.now) {
            _ in
            Fixture.stamp(5)
        }
        #expect(result == .stored)
        #expect(stamp == Fixture.stamp(5))
        #expect(fixture.storedInfo(key)?.expiry == Tick(Fixture.now.value &+ 9))
    }

    @Test func writeChangesNothingIfMakeStampReturnsNil() throws {
        let fixture = try Fixture()
        let key = fixture.key("a")
        let bytes = key.bytes
        #expect(fixture.apply(key, Fixture.stamp(2)) == .stored)
        for count in [1, 10_000, fixture.store.memory.limit] {
            let value = [UInt8](repeating: 7, count: count)
            let (result, stamp) = fixture.store.set(key.id, bytes, value: value, ttl: nil, now: Fixture.now) { _ in nil }
            #expect(result == .aborted)
            #expect(stamp == .zero)
            #expect(fixture.storedInfo(key)?.stamp == Fixture.stamp(2))
        }
        let (result, _) = fixture.store.remove(key.id, bytes, keep: Tick(Fixture.now.value &+ 9), now: Fixture.now) { _ in nil }
        #expect(result == .aborted)
        #expect(fixture.storedInfo(key)?.stamp == Fixture.stamp(2))
        #expect(fixture.knownStamp(key) == Fixture.stamp(2))
    }

    @Test func writesToUnheldSlotsAndUnknownCachesAreRejected() throws {
        let fixture = try Fixture()
        let elsewhere = fixture.key("a", slot: Slot(hash: .max))
        #expect(fixture.apply(elsewhere, Fixture.stamp(1)) == .notReplica)
        #expect(fixture.read(elsewhere) == nil)
        #expect(fixture.knownStamp(elsewhere) == .zero)
        let unknown = TestKey("a", hash: 0, cache: CacheIndex(.max))
        #expect(fixture.apply(unknown, Fixture.stamp(1)) == .notReplica)
        #expect(fixture.read(unknown) == nil)
        #expect(fixture.knownStamp(unknown) == .zero)
        #expect(fixture.store.usage(of: unknown.id.cache) == CacheUsage())
    }

    @Test(arguments: [
        Duration.zero, .nanoseconds(1), .nanoseconds(-1), .seconds(Int64.max), .seconds(Int64.min), .milliseconds(64), .seconds(1 << 40),
        .seconds(137_000_000), .seconds(138_000_000),
    ])
    func extremeTTLsAndStampsDoNotTrap(ttl: Duration) throws {
        let fixture = try Fixture()
        for (number, clock) in [0, 1, 1 << 16, 63 << 16, Fixture.milliseconds << 16, 1 << 63, UInt64.max].enumerated() {
            for now in [Fixture.now, Tick(0), Tick(.max), Tick(Tick.horizon.ticks)] {
                let key = fixture.key("\(number) \(now)")
                let result = fixture.apply(key, Stamp(clock: ClockReading(rawValue: clock), origin: 1), ttl: ttl, now: now)
                #expect(result == .stored || result == .discarded)
                #expect(ttl > .zero || result == .discarded)
                #expect((result == .stored) == (fixture.read(key, now: now) != nil))
            }
        }
        #expect(fixture.store.checkInvariants() == nil)
    }

    @Test func expiryIsDerivedFromStampAndRoundedDown() throws {
        let fixture = try Fixture()
        let key = fixture.key("a")
        for (ttl, ticks) in [(63, nil), (64, 1), (127, 1), (128, 2), (64_000, 1000)] as [(Int, UInt32?)] {
            let start = Fixture.milliseconds / 64 * 64
            let stamp = Stamp(clock: ClockReading(rawValue: start << 16 | UInt64(ttl)), origin: UInt32(ttl))
            fixture.store.release(fixture.slot)
            fixture.store.adopt(fixture.slot)
            let result = fixture.apply(key, stamp, ttl: .milliseconds(ttl))
            #expect(result == (ticks == nil ? .discarded : .stored))
            #expect(fixture.storedInfo(key)?.expiry == ticks.map { Tick(Fixture.now.value &+ $0) })
            guard let ticks else { continue }
            #expect(fixture.read(key, now: Tick(Fixture.now.value &+ ticks &- 1)) != nil)
            #expect(fixture.read(key, now: Tick(Fixture.now.value &+ ticks)) == nil)
            #expect(fixture.storedInfo(key) != nil, "expired entries are stored until they are dropped")
        }
        fixture.apply(key, Fixture.stamp(9000), ttl: .seconds(1 << 40))
        #expect(fixture.read(key, now: Tick(Fixture.now.value &- 1000)) != nil, "a backward clock step does not expire the longest TTL")
    }

    @Test func collidingKeysEvictEachOtherWithoutGrowingIndex() throws {
        let fixture = try Fixture()
        for number in 0..<500 {
            let key = TestKey("\(number)", hash: 42, cache: fixture.cache)
            #expect(fixture.apply(key, Fixture.stamp(number)) == .stored)
            #expect(fixture.storedInfo(key)?.stamp == Fixture.stamp(number))
        }
        #expect(fixture.store.memory.entries <= 36)
        #expect(fixture.store.memory.entries >= 24)
        #expect(fixture.store.checkInvariants() == nil)
        #expect(fixture.contents(of: fixture.slot).count == fixture.store.memory.entries)
        #expect(fixture.store.memory.usedBytes < 4 << 20, "the index does not grow for colliding hashes")
    }

    @Test func manyKeysInOneSlotAreAllStored() throws {
        let fixture = try Fixture()
        for number in 0..<5000 {
            fixture.apply(fixture.key("\(number)"), Fixture.stamp(number))
        }
        #expect(fixture.store.memory.entries == 5000)
        let hashes = (0..<5000).map { Fixture.storedHash(fixture.key("\($0)").id.hash) }
        #expect(fixture.contents(of: fixture.slot).map(\.id.hash) == hashes.sorted())
        #expect(fixture.store.checkInvariants() == nil)
    }
}
