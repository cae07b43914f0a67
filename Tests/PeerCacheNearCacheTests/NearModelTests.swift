import PeerCacheNearCache
import PeerCacheCore
import PeerCacheTestTools
import Testing
import PeerCacheTestTraits

/// Runs random operations against both the store and a dictionary that never evicts. The store may miss a key that it could have evicted,
/// but it must never return a wrong value.
@Suite(.parallel) struct NearModelTests {
    struct Entry {
        var value: Int
        var stamp: UInt64
        var expires: UInt64
    }

    /// The reference model. Like the store, the model groups keys by the top 12 bits of their hash, and keeps one watermark per group.
    struct Model {
        var entries: [String: Entry] = [:]
        var watermarks: [UInt64: UInt64] = [:]
        var clearWatermark: UInt64 = 0

        func current(_ key: String, now: UInt64) -> Int? {
            guard let entry = entries[key], entry.expires > now, entry.stamp > clearWatermark else { return nil }
            return entry.value
        }

        mutating func insert(_ key: String, _ value: Int, stamp: UInt64, expires: UInt64, now: UInt64) -> NearStore.Insertion {
            guard stamp >= watermarks[NearFixture.hash(key) >> 52, default: 0], stamp > clearWatermark else { return .superseded }
            if let entry = entries[key], entry.stamp > stamp {
                return .superseded
            }
            entries[key] = expires > now ? Entry(value: value, stamp: stamp, expires: expires) : nil
            return expires > now ? .stored : .notStored
        }

        mutating func invalidate(_ key: String, upTo stamp: UInt64) {
            watermarks[NearFixture.hash(key) >> 52, default: 0] = max(stamp, watermarks[NearFixture.hash(key) >> 52, default: 0])
            if let entry = entries[key], entry.stamp < stamp {
                self.entries[key] = nil
            }
        }
    }

    @Test(arguments: 1...20 as ClosedRange<UInt64>)
    func matchesModelWhenEverythingFits(seed: UInt64) {
        run(seed: seed, entriesMax: 10_000, costMax: 1 << 30, isUnbounded: true)
    }

    @Test(arguments: 1...20 as ClosedRange<UInt64>)
    func hitsMatchModelAndLimitsHoldDuringEviction(seed: UInt64) {
        run(seed: seed, entriesMax: 4 * Int(seed), costMax: 8_000 + 1_000 * Int(seed), isUnbounded: false)
    }

    private func run(seed: UInt64, entriesMax: Int, costMax: Int, isUnbounded: Bool) {
        let near = NearFixture(entries: entriesMax, cost: costMax, shards: 1 << (seed % 5))
        var random = SeededRandom(seed: seed)
        var model = Model()
        var now: UInt64 = 0
        let count = Tracked.Count()
        for step in 0..<3000 {
            now += UInt64.random(in: 0...3, using: &random)
            // Use both short keys, which are stored inline, and long keys, which are allocated separately.
            let number = Int.random(in: 0..<200, using: &random)
            let key = number % 2 == 0 ? "k\(number)" : "a key of more than 16 bytes \(number)"
            let stamp = now + UInt64.random(in: 0...20, using: &random)
            switch Int.random(in: 0..<100, using: &random) {
            case 0..<45:
                let found = near.get(key, now: Int64(now))
                let expected = model.current(key, now: now)
                #expect(found == expected || (!isUnbounded && found == nil), "seed \(seed) step \(step)")
            case 45..<85:
                let expires = now + UInt64.random(in: 0...400, using: &random)
                let bytes = Int.random(in: 0...900, using: &random)
                let expected = model.insert(key, step, stamp: stamp, expires: expires, now: now)
                let result = near.insert(key, step, stamp: stamp, bytes: bytes, expires: Int64(expires), now: Int64(now), count: count)
                // A bounded store may have evicted a newer entry that the model still has. The store then accepts an older entry that the
                // model rejects.
                if isUnbounded {
                    #expect(result == expected, "seed \(seed) step \(step)")
                }
                if !isUnbounded, result == .stored, expected == .superseded {
                    model.entries[key] = Entry(value: step, stamp: stamp, expires: expires)
                }
            case 85..<93:
                near.invalidate(key, upTo: stamp)
                model.invalidate(key, upTo: stamp)
            case 93..<97:
                near.store.sweep(now: MonotonicTime(milliseconds: Int64(now)), entriesMax: 50)
            case 97:
                near.store.raiseClearWatermark(1, to: Stamp(clock: ClockReading(rawValue: now / 2), origin: 1))
                model.clearWatermark = max(model.clearWatermark, now / 2)
            case 99 where step % 5 == 0:
                near.store.removeAll()
                model.entries = [:]
            default:
                break
            }
            let usage = near.store.usage
            #expect(usage.entries <= entriesMax, "seed \(seed) step \(step)")
            #expect(usage.cost <= costMax, "seed \(seed) step \(step)")
            #expect(usage.entries == count.value, "seed \(seed) step \(step)")
        }
        near.store.removeAll()
        #expect(near.store.usage.entries == 0, "seed \(seed)")
        #expect(near.store.usage.cost == 0, "seed \(seed)")
        #expect(count.value == 0, "seed \(seed)")
    }
}
