import PeerCacheCore
import PeerCacheStore
import PeerCacheStoreFixtures
import PeerCacheTestTools
import PeerCacheTestTraits
import Synchronization
import Testing

/// Tests lock-free reads during concurrent writes. All bytes of a value are equal, so a torn read is detectable. Run this suite in release
/// builds and under Thread Sanitizer as well.
@Suite(.parallel) struct ByteStoreReaderTests {
    private final class Flag: Sendable {
        let isSet = Atomic<Bool>(false)
    }

    @Test(arguments: [16, 200, 1500, 9000, 150_000])
    func readsAreNeverTorn(bytesMax: Int) async throws {
        let store = try ByteStore(limit: 4 << 20, shards: 2)
        let cache = try store.register("users")
        for index in 0..<Slot.count {
            Slot(index: index).map { store.adopt($0) }
        }
        let steps = 200_000_000 / (bytesMax + 20_000)
        let problems = await withTaskGroup(of: Int.self) { group in
            // Start writers and readers in pairs, so that they overlap even if there are only two threads.
            for worker in 0..<2 {
                group.addTask { Self.write(store, cache, worker, bytesMax: bytesMax, steps: steps) }
                group.addTask { Self.read(store, cache, worker, steps: steps) }
            }
            return await group.reduce(0, +)
        }
        #expect(problems == 0)
        #expect(store.checkInvariants() == nil)
    }

    /// All values have one size class, so each write changes the very chunk that the reader is copying.
    @Test func readsAreNeverTornByWritesInPlace() async throws {
        let fixture = try StoreFixture()
        let key = fixture.key("a")
        let steps = 30_000
        fixture.apply(key, StoreFixture.stamp(0), bytes: 240)
        await withTaskGroup(of: Void.self) { group in
            group.addTask {
                for step in 1...steps {
                    fixture.apply(key, StoreFixture.stamp(step), bytes: 240 + step % 8)
                }
            }
            group.addTask {
                let wholeReads = (0..<steps).count { _ in
                    let isWhole = fixture.store.withValue(key.id, key.bytes, now: StoreFixture.now) { info, value in
                        let expected = UInt8(truncatingIfNeeded: info.stamp.time.milliseconds)
                        let length = 240 + Int(expected) % 8
                        return value.withUnsafeBytes { $0.count == length && $0.first == expected && $0.last == expected }
                    }
                    return isWhole == true
                }
                #expect(wholeReads == steps)
            }
        }
    }

    /// If a value is longer than the `upTo` limit, the closure receives the value's length but not its bytes.
    @Test(arguments: [10, 1500, 70_000, 150_000]) func visitOmitsBytesOfValuesAboveLimit(byteCount: Int) throws {
        let fixture = try StoreFixture()
        let key = fixture.key("a")
        fixture.apply(key, StoreFixture.stamp(1), bytes: byteCount)
        for limit in [byteCount - 1, byteCount, .max] {
            var seen: [(stored: Int, copied: Int)] = []
            let isHit = fixture.store.visit(key.id, key.bytes, now: StoreFixture.now, upTo: limit) {
                seen.append(($0.valueBytes, $1.byteCount))
            }
            // Short values are copied to the reader's stack anyway, so they are passed regardless of the limit.
            let isCopied = byteCount <= limit || byteCount < 1000
            #expect(isHit)
            #expect(seen.count == 1)
            #expect(seen.first?.stored == byteCount)
            #expect(seen.first?.copied == (isCopied ? byteCount : 0))
        }
    }

    private static func key(_ number: Int, _ cache: CacheIndex) -> TestKey {
        TestKey("key \(number)", hash: publicHash("key \(number)"), cache: cache)
    }

    private static func write(_ store: ByteStore, _ cache: CacheIndex, _ worker: Int, bytesMax: Int, steps: Int) -> Int {
        var random = SeededRandom(seed: UInt64(worker))
        let keys = (0..<64).map { key($0, cache) }
        for step in 1...steps {
            let key = keys[Int.random(in: 0..<64, using: &random)]
            let value = [UInt8](repeating: UInt8(truncatingIfNeeded: step), count: Int.random(in: 1...bytesMax, using: &random))
            let stamp = Stamp(clock: ClockReading(rawValue: StoreFixture.milliseconds << 16 + UInt64(step)), origin: UInt32(worker))
            _ = store.apply(
                key.id,
                key.bytes,
                value: value,
                stamp: stamp,
                ttl: nil,
                kind: .fill,
                now: StoreFixture.now
            )
            if step % 50 == 0 {
                _ = store.drop(key.id, key.bytes)
            }
            if step % 1000 == 0 {
                store.release(key.id.slot)
                store.adopt(key.id.slot)
            }
        }
        return 0
    }

    private static func read(_ store: ByteStore, _ cache: CacheIndex, _ worker: Int, steps: Int) -> Int {
        var random = SeededRandom(seed: UInt64(worker))
        let keys = (0..<64).map { key($0, cache) }
        var problems = 0
        let buffer = UnsafeMutableRawBufferPointer.allocate(byteCount: 200_000, alignment: 16)
        defer { buffer.deallocate() }
        let hashes = keys.map(\.id.hash) + [0, .max]
        for step in 0..<steps {
            if step & 15 == 0 {
                store.prefetch(hashes[...])
            }
            let key = keys[Int.random(in: 0..<64, using: &random)]
            if step & 1 == 0 {
                guard case .hit(let info) = store.copy(key.id, key.bytes, into: buffer, now: StoreFixture.now) else { continue }
                if !isUniform(UnsafeRawBufferPointer(rebasing: buffer[..<info.valueBytes]), info) {
                    problems += 1
                }
            } else {
                store.visit(key.id, key.bytes, now: StoreFixture.now) { info, value in
                    if !value.withUnsafeBytes({ isUniform($0, info) }) {
                        problems += 1
                    }
                }
            }
        }
        return problems
    }

    private static func isUniform(_ bytes: UnsafeRawBufferPointer, _ info: EntryInfo) -> Bool {
        guard bytes.count == info.valueBytes, let first = bytes.first else { return false }
        // The bytes of a value are derived from its stamp, so the two must match.
        return first == UInt8(truncatingIfNeeded: info.stamp.clock.rawValue) && bytes.allSatisfy { $0 == first }
    }

    /// An entry that exists for the whole iteration is seen exactly once, even while another thread splits and shrinks index blocks.
    @Test func iterationSeesStableEntriesOnceDuringConcurrentWrites() async throws {
        let fixture = try StoreFixture(shards: 1)
        let stable = (0..<400).map { fixture.key("stable \($0)") }
        for key in stable {
            fixture.apply(key, StoreFixture.stamp(1))
        }
        let done = Flag()
        await withTaskGroup(of: Void.self) { group in
            group.addTask {
                for round in 0..<40 {
                    for number in 0..<500 {
                        fixture.apply(fixture.key("new \(number)"), StoreFixture.stamp(round * 2))
                    }
                    for number in 0..<500 {
                        _ = fixture.drop(fixture.key("new \(number)"))
                    }
                }
                done.isSet.store(true, ordering: .relaxed)
            }
            group.addTask {
                for _ in 0..<10_000 where !done.isSet.load(ordering: .relaxed) {
                    let seen = fixture.contents(of: fixture.slot)
                    let keys = Set(seen.map(\.key))
                    #expect(keys.count == seen.count)
                    #expect(stable.allSatisfy { keys.contains($0.bytes) })
                    #expect(zip(seen, seen.dropFirst()).allSatisfy { $0.id.hash <= $1.id.hash })
                }
            }
        }
        #expect(fixture.store.checkInvariants() == nil)
    }
}
