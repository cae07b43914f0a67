@testable import PeerCacheCore
@testable import PeerCacheStore
import PeerCacheStoreFixtures
import PeerCacheTestTools
import PeerCacheTestTraits
import Testing

/// Tests that TinyLFU adapts quickly when the working set changes.
@Suite(.parallel) struct WorkingSetShiftTests {
    /// Reads `warmUp` and then `keys` from a store with room for about 1,750 values, storing a value on each miss.
    /// - Returns: The number of misses among `keys`.
    private func loads(_ policy: PolicyKind, of keys: [Int], after warmUp: [Int]) throws -> Int {
        let store = try ByteStore(limit: 2 << 20, policy: policy, shards: 2)
        let cache = try store.register("items")
        for slot in Slot.all {
            store.adopt(slot)
        }
        let value = [UInt8](repeating: 1, count: 1000)
        var clock = StoreFixture.milliseconds << 16
        func misses(_ number: Int) -> Bool {
            withUnsafeBytes(of: number) { key in
                let id = KeyID(hash: publicHash(key), cache: cache)
                if store.withValue(id, Array(key), now: StoreFixture.now, { info, _ in info }) != nil {
                    return false
                }
                clock += 1
                value.withUnsafeBytes { value in
                    _ = store.apply(
                        id,
                        key.bytes,
                        value: value.bytes,
                        stamp: Stamp(clock: ClockReading(rawValue: clock), origin: 1),
                        ttl: nil,
                        kind: .fill,
                        now: StoreFixture.now
                    )
                }
                return true
            }
        }
        for number in warmUp {
            _ = misses(number)
        }
        return keys.count(where: misses)
    }

    /// The test first fills the store with keys that it reads often. It then reads only new keys, which need about half of the store.
    @Test(arguments: [1, 2] as [UInt64], [false, true])
    func tinyLFUNeedsAtMostTwiceTheLoadsOfLRU(seed: UInt64, readsInPasses: Bool) throws {
        var random = SeededRandom(seed: seed)
        let old = (0..<20).flatMap { _ in 0..<1900 }
        let newKeys = 10_000..<10_950
        let new = (0..<12).flatMap { _ in
            readsInPasses ? newKeys.shuffled(using: &random) : newKeys.map { _ in Int.random(in: newKeys, using: &random) }
        }
        let tinyLFU = try loads(.tinyLFU, of: new, after: old)
        let lru = try loads(.lru, of: new, after: old)
        #expect(tinyLFU <= 2 * lru, "seed \(seed)")
    }
}
