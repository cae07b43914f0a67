import PeerCacheCore
import PeerCacheProtocol
import PeerCacheStore
import PeerCacheStoreFixtures
import PeerCacheTestTools
import PeerCacheTestTraits
import Testing

/// Tests listing the keys of a cache.
@Suite(.parallel) struct ByteStoreKeysTests {
    /// Each key must be listed exactly once, no matter how many entries share an index block. Each batch of keys covers whole buckets.
    @Test(arguments: [100, 3_000, 30_000]) func listsEveryKeyOnce(count: UInt64) throws {
        let store = try ByteStore(limit: 16 << 20, shards: nil)
        let now = Tick(1_000)
        let caches = [try store.register("a"), try store.register("b")]
        for slot in Slot.all {
            store.adopt(slot)
        }
        var random = SeededRandom(seed: count)
        var stored = Set<UInt64>()
        for number in 0..<count {
            // Concentrate most of the keys in a few buckets.
            let spread = UInt64.random(in: 0...3, using: &random) == 0 ? UInt64.max : 0x001F_FFFF_FFFF_FFFF
            let id = KeyID(hash: .random(in: 0...spread, using: &random), cache: caches[number % 5 == 0 ? 1 : 0])
            let stamp = Stamp(clock: ClockReading(rawValue: 1_000 << 22 + number), origin: 1)
            withUnsafeBytes(of: number) { key in
                let result =
                    switch number % 5 {
                    case 1:
                        store.applyTombstone(id, key.bytes, stamp: stamp, keepUntil: Tick(2_000), now: now)
                    case 2:
                        store.apply(id, key.bytes, value: key.bytes, stamp: stamp, ttl: .seconds(100), kind: .explicit, now: now)
                    default:
                        store.apply(id, key.bytes, value: key.bytes, stamp: stamp, ttl: nil, kind: .explicit, now: now)
                    }
                // The values with a TTL will have expired by the time the keys are listed.
                if result == .stored, number % 5 > 2, Slot(hash: id.hash).index != 5 {
                    stored.insert(number)
                }
            }
        }
        #expect(store.memory.evictions == 0)
        var keys: [UInt64] = []
        var next = 0
        var pages = 0
        while next < BucketIndex.count {
            let page = store.keys(
                of: caches[0],
                from: next,
                now: Tick(10_000),
                isWanted: { $0.index != 5 },
                incomplete: SlotSet([Slot(hash: 0)])
            )
            #expect(page.next > next)
            #expect(page.slots.count == (pages == 0 ? 1 : 0))
            try page.keys.withUnsafeBytes { bytes in
                for key in try #require(WireKeys(bytes, countMax: .max)) {
                    keys.append(key.loadUnaligned(as: UInt64.self))
                }
            }
            next = page.next
            pages += 1
        }
        #expect(keys.count == stored.count)
        #expect(Set(keys) == stored)
        #expect(pages > 1 || count < 30_000)
    }
}
