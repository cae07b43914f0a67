import CPeerCacheAllocationCounter
import PeerCacheCore
import PeerCacheNearCache
import PeerCacheTestTools
import PeerCacheTestTraits
import Synchronization
import Testing

/// Tests the near cache's thread safety, its reentrancy from `deinit`, and that hits do not allocate.
@Suite(.realTime) struct NearConcurrencyTests {
    /// An object that calls the store from its `deinit`. That call would deadlock if the store released the object while holding a lock.
    final class Caller: Sendable {
        let store: NearStore
        let hash: UInt64
        let calls: Tracked.Count

        init(_ store: NearStore, hash: UInt64, calls: Tracked.Count) {
            self.store = store
            self.hash = hash
            self.calls = calls
        }

        deinit {
            [UInt8](repeating: 1, count: 20).withUnsafeBytes {
                _ = store.object(hash: hash, cache: 1, key: $0, now: .zero)
                store.invalidate(hash: hash, cache: 1, key: $0, upTo: .zero)
            }
            _ = store.usage
            store.sweep(now: .zero, entriesMax: 10)
            calls.liveCount.add(1, ordering: .relaxed)
        }
    }

    @Test(.timeLimit(.minutes(1)), arguments: [1, 16])
    func deinitCanCallStore(shards: Int) {
        let near = NearFixture(entries: 100, cost: 100_000, shards: shards)
        let calls = Tracked.Count()
        var inserted = 0
        func insert(_ key: String, stamp: UInt64, expires: Int64 = 1000, bytes: Int = 10) {
            let hash = NearFixture.hash(key)
            Array(key.utf8).withUnsafeBytes {
                _ = near.store.insert(
                    Caller(near.store, hash: hash, calls: calls),
                    hash: hash,
                    cache: 1,
                    key: $0,
                    encodedBytes: bytes,
                    stamp: Stamp(clock: ClockReading(rawValue: stamp), origin: 1),
                    expires: MonotonicTime(milliseconds: expires),
                    now: .zero
                )
            }
            inserted += 1
        }
        for key in 0..<300 {
            insert("\(key)", stamp: 5)
        }  // These inserts evict entries.
        for key in 0..<300 {
            insert("\(key)", stamp: 6)
        }  // These replace entries.
        for key in 0..<300 {
            insert("\(key)", stamp: 6, bytes: 50_000)
        }  // These are too large.
        for key in 0..<300 {
            insert("\(key)", stamp: 1)
        }  // These are superseded, unless the newer entry was evicted.
        for key in 0..<300 {
            near.invalidate("\(key)", upTo: 7)
        }
        for key in 0..<300 {
            insert("\(key)", stamp: 8)
        }
        near.store.sweep(now: MonotonicTime(milliseconds: 1000), entriesMax: 50)
        near.store.removeAll()
        #expect(calls.value == inserted)
        #expect(near.store.usage.entries == 0)
    }

    /// This test is most useful under Thread Sanitizer, but its checks also apply without it.
    @Test func concurrentOperationsStayWithinLimits() async {
        let near = NearFixture(entries: 200, cost: 60_000, shards: 4)
        let count = Tracked.Count()
        let store = near.store
        await withTaskGroup(of: Bool.self) { group in
            for seed in 1...4 as ClosedRange<UInt64> {
                group.addTask {
                    var random = SeededRandom(seed: seed)
                    var isValid = true
                    for step in 0..<20_000 {
                        let number = Int.random(in: 0..<400, using: &random)
                        let key = number % 2 == 0 ? "\(number)" : "a long key for number \(number)"
                        switch Int.random(in: 0..<100, using: &random) {
                        case 0..<60:
                            isValid = isValid && (near.get(key) ?? number) == number
                        case 60..<92:
                            near.insert(key, number, stamp: UInt64(step), bytes: 100, count: count)
                        case 92..<97:
                            near.invalidate(key, upTo: UInt64(step))
                        case 97:
                            store.sweep(now: MonotonicTime(milliseconds: 5), entriesMax: 30)
                        case 98:
                            store.raiseClearWatermark(1, to: Stamp(clock: ClockReading(rawValue: UInt64(step / 2)), origin: 0))
                        default:
                            if step % 7 == 0 {
                                store.removeAll()
                            } else {
                                _ = store.usage
                            }
                        }
                        let usage = store.usage
                        isValid = isValid && usage.entries <= 200 && usage.cost <= 60_000
                    }
                    return isValid
                }
            }
            for await isValid in group {
                #expect(isValid)
            }
        }
        #expect(store.usage.entries == count.value)
        #expect(count.value > 0)
        store.removeAll()
        #expect(store.usage.entries == 0)
        #expect(store.usage.cost == 0)
        #expect(count.value == 0)
    }

    /// Lock-free readers run while a writer replaces and removes entries and grows the table. Every hit must return a live object that
    /// belongs to its key, and every object must be released exactly once.
    @Test(.timeLimit(.minutes(1))) func readersSeeConsistentRecordsDuringWrites() async {
        let near = NearFixture(entries: 3000, cost: 1 << 30, shards: 2)
        let count = Tracked.Count()
        let store = near.store
        let keys = (0..<600).map { $0 % 2 == 0 ? "\($0)" : "a key with memory of its own: \($0)" }
        let isDone = Tracked.Count()
        let hits = Tracked.Count()
        await withTaskGroup(of: Bool.self) { group in
            for reader in 1...2 as ClosedRange<UInt64> {
                group.addTask {
                    var random = SeededRandom(seed: reader)
                    var isValid = true
                    var found = 0
                    var reads = 0
                    // Do a minimum number of reads, even if this task is only scheduled after the writer has finished.
                    while isDone.value == 0 || reads < 20_000 {
                        reads += 1
                        if reads % 1024 == 0 {
                            await Task.yield()
                        }
                        let number = Int.random(in: 0..<keys.count, using: &random)
                        if reads % 16 == 0 {
                            [NearFixture.hash(keys[number])].withUnsafeBufferPointer { store.prefetch($0) }
                        }
                        guard let value = near.get(keys[number]) else { continue }
                        isValid = isValid && value % keys.count == number
                        found += 1
                    }
                    hits.liveCount.add(found, ordering: .relaxed)
                    return isValid
                }
            }
            group.addTask {
                var random = SeededRandom(seed: 9)
                for step in 1...60_000 {
                    let number = Int.random(in: 0..<keys.count, using: &random)
                    if step % 5 == 0 {
                        near.invalidate(keys[number], upTo: UInt64(step))
                    } else {
                        near.insert(keys[number], step * keys.count + number, stamp: UInt64(step), count: count)
                    }
                    if step % 10_000 == 0 {
                        store.removeAll()
                    }
                    if step % 256 == 0 {
                        await Task.yield()
                    }
                }
                isDone.liveCount.store(1, ordering: .relaxed)
                return true
            }
            for await isValid in group {
                #expect(isValid)
            }
        }
        #expect(hits.value > 0)
        store.sweep(now: .zero, entriesMax: 1)  // This releases the objects that readers had kept alive.
        #expect(count.value == store.usage.entries)
    }

    static let isCounting = peercache_test_allocations() >= 0

    @Test(.enabled(if: isCounting, "allocations cannot be counted here"), arguments: [1, 20, 21, 100])
    func hitDoesNotAllocate(keyBytes: Int) {
        let near = NearFixture()
        let key = [UInt8](repeating: 0x61, count: keyBytes)
        let text = String(repeating: "a", count: keyBytes)
        near.insert(text, 1)
        let hash = NearFixture.hash(text)
        var found = 0
        func hit(_ bytes: UnsafeRawBufferPointer) {
            if near.store.object(hash: hash, cache: 1, key: bytes, now: .zero) != nil {
                found += 1
            }
            if near.store.object(hash: hash, cache: 2, key: bytes, now: .zero) != nil {
                found += 1
            }
        }
        key.withUnsafeBytes { hit($0) }  // Warm up the runtime's own caches, which allocate in debug builds.
        let counted = key.withUnsafeBytes { bytes in allocations { hit(bytes) } }
        #expect(counted == 0)
        #expect(found == 1001)
        // Check that the counter works, by repeating the lookup with a copy of the key.
        let copying = allocationsWhileCopying(key, hit)
        #expect(copying >= 1000)
    }

    private func allocationsWhileCopying(_ key: [UInt8], _ hit: (UnsafeRawBufferPointer) -> Void) -> Int64 {
        allocations {
            var copy = key
            copy[0] ^= UInt8(truncatingIfNeeded: copy.count) & 0  // The mutation forces a copy.
            copy.withUnsafeBytes { hit($0) }
        }
    }

    /// Returns how often this thread allocates during 1,000 calls of `body`.
    private func allocations(_ body: () -> Void) -> Int64 {
        let before = peercache_test_allocations()
        for _ in 0..<1000 {
            body()
        }
        return peercache_test_allocations() - before
    }
}
