import PeerCacheCore
import PeerCacheStore
import PeerCacheStoreFixtures
import PeerCacheTestTools
import PeerCacheTestTraits
import PeerCacheWireSamples
import Testing

/// Tests page management when the system refuses memory, when value sizes change, and when the limit changes.
@Suite(.parallel) struct ByteStorePageTests {
    /// Repeats the same writes several times, and makes a different request for memory fail each time.
    @Test func survivesFailureOfAnyMemoryRequest() throws {
        let whole = PageSource()
        _ = try run(whole)
        #expect(whole.requestCount > 5)
        for number in 0..<min(40, whole.requestCount) {
            let pages = PageSource(failingRequest: number)
            do {
                let stored = try run(pages)
                #expect(stored > 800, "request \(number)")
            } catch let error as StoreError {
                #expect(error.description.contains("failed to allocate"), "request \(number)")
            }
        }
    }

    /// Runs a fixed workload and returns the number of writes that were stored.
    private func run(_ pages: PageSource) throws -> Int {
        let store = try ByteStore(limit: 3 << 20, shards: 2, pages: pages)
        let cache = try store.register("c")
        for index in 0..<Slot.count {
            Slot(index: index).map { store.adopt($0) }
        }
        let value = [UInt8](repeating: 1, count: 20_000)
        var stored = 0
        for step in 0..<900 {
            let key = TestKey("\(step % 500)", hash: publicHash("\(step % 500)"), cache: cache)
            let prefix = Array(value.prefix(step * 37 % 20_000))
            let result = store.apply(
                key.id,
                key.bytes,
                value: prefix,
                stamp: StoreFixture.stamp(step),
                ttl: .seconds(60),
                kind: .fill,
                now: StoreFixture.now
            )
            if result == .stored {
                stored += 1
            }
            if step == 600 {
                store.setLimit(2 << 20)
                while store.sweep(now: StoreFixture.now, bytesMax: .max) {}
                store.setLimit(3 << 20)
            }
        }
        #expect(store.checkInvariants() == nil)
        #expect(store.memory.usedBytes <= store.memory.limit)
        return stored
    }

    /// Decommitting pages must not destroy live data, even if one system page contains several of the store's pages.
    @Test(arguments: [16, 64]) func remainingValuesAreIntactAfterLoweringLimit(pageKibibytes: Int) throws {
        let store = try ByteStore(limit: 6 << 20, shards: 2, pages: PageSource(pageBytes: pageKibibytes << 10))
        let cache = try store.register("c")
        for index in 0..<Slot.count {
            Slot(index: index).map { store.adopt($0) }
        }
        func value(_ number: Int) -> [UInt8] {
            .init(repeating: UInt8(truncatingIfNeeded: number | 1), count: 100 + number * 37 % 3000)
        }
        var step = 0
        for limit in [2 << 20, 5 << 20, 3 << 20] {
            for number in 0..<4000 {
                let key = TestKey("\(number)", hash: publicHash("\(number)"), cache: cache)
                step += 1
                let result = store.apply(
                    key.id,
                    key.bytes,
                    value: value(number),
                    stamp: StoreFixture.stamp(step),
                    ttl: nil,
                    kind: .fill,
                    now: StoreFixture.now
                )
                #expect(result == .stored)
            }
            store.setLimit(limit)
            while store.sweep(now: StoreFixture.now, bytesMax: 1 << 20) {}
            #expect(store.memory.usedBytes <= store.memory.limit)  // The limit may be higher than requested, because it has a minimum.
            try #require(store.checkInvariants() == nil)
            var survivors = 0
            for number in 0..<4000 {
                let key = TestKey("\(number)", hash: publicHash("\(number)"), cache: cache)
                guard let actual = store.withValue(key.id, key.bytes, now: StoreFixture.now, { $1.withUnsafeBytes { Array($0) } })
                else { continue }
                survivors += 1
                try #require(actual == value(number), "value \(number) at a limit of \(limit)")
            }
            #expect(survivors > 200)
        }
    }

    @Test func memoryStaysUtilizedWhenValueSizesChange() throws {
        for seed in Seeds.chosen(1...2) {
            var random = SeededRandom(seed: seed)
            let limit = 16 << 20
            let store = try ByteStore(limit: limit, shards: nil)
            let cache = try store.register("c")
            for index in 0..<Slot.count {
                Slot(index: index).map { store.adopt($0) }
            }
            let value = [UInt8](repeating: 1, count: 256 << 10)
            var written = 0
            var step = 0
            while written < 8 * limit {
                let bytes: Int
                switch written / (2 * limit) {
                case 0:
                    bytes = Int.random(in: 16...4000, using: &random)
                case 1:
                    bytes = 1 << Int.random(in: 4...18, using: &random)
                case 2:
                    bytes = Int.random(in: 300...600, using: &random)
                default:
                    bytes = Int.random(in: 4000...256 << 10, using: &random)
                }
                let text = "\(random.next() as UInt64)"
                let key = TestKey(text, hash: publicHash(text), cache: cache)
                let now = Tick(StoreFixture.now.value &+ UInt32(step))
                let result = store.apply(
                    key.id,
                    key.bytes,
                    value: Array(value.prefix(bytes)),
                    stamp: StoreFixture.stamp(step),
                    ttl: nil,
                    kind: .fill,
                    now: now
                )
                #expect(result == .stored, "replay: PEERCACHE_SEED=\(seed)")
                written += bytes + 60
                step += 1
                if step % 500 == 0 {
                    let memory = store.memory
                    #expect(memory.usedBytes <= limit)
                    #expect(written < 2 * limit || memory.entryBytes > limit * 3 / 4, "\(memory), replay: PEERCACHE_SEED=\(seed)")
                }
            }
            #expect(store.checkInvariants() == nil, "replay: PEERCACHE_SEED=\(seed)")
        }
    }

    /// The store changes a value's layout at certain lengths. Values with lengths near those boundaries must be read back unchanged.
    @Test func valuesOfAnyLengthRoundTrip() throws {
        let fixture = try StoreFixture(shards: 1)
        let borders = [128, 1024, 2048, 4096, 4096 + 4092, 4096 + 2 * 4092, 65_536, 200_000]
        let lengths = Array(0..<40) + borders.flatMap { ($0 - 25)...($0 + 5) }
        for (number, length) in lengths.enumerated() {
            let value = (0..<length).map { UInt8(truncatingIfNeeded: $0 &* 7 &+ $0 >> 8) }
            let key = fixture.key(String(repeating: "k", count: number % 23))
            let keyBytes = key.bytes
            let result = fixture.store.apply(
                key.id,
                keyBytes,
                value: value,
                stamp: StoreFixture.stamp(number),
                ttl: nil,
                kind: .fill,
                now: StoreFixture.now
            )
            #expect(result == .stored)
            #expect(fixture.store.withValue(key.id, keyBytes, now: StoreFixture.now) { $1.withUnsafeBytes { Array($0) } } == value)
            var copy = [UInt8](repeating: 0, count: length)
            _ = copy.withUnsafeMutableBytes { fixture.store.copy(key.id, keyBytes, into: $0, now: StoreFixture.now) }
            #expect(copy == value, "\(length) bytes")
        }
        #expect(fixture.store.checkInvariants() == nil)
    }

    @Test func compactionFreesPagesAfterMostEntriesAreDropped() throws {
        let fixture = try StoreFixture(limit: 64 << 20, shards: 1)
        for number in 0..<20_000 {
            fixture.apply(fixture.key("\(number)"), StoreFixture.stamp(number), bytes: number % 5 == 0 ? 5000 : 50, ttl: .seconds(100))
        }
        for number in 0..<20_000 where number % 16 != 0 {
            _ = fixture.drop(fixture.key("\(number)"))
        }
        let baseline = fixture.store.memory
        fixture.store.setLimit(8 << 20)
        while fixture.store.sweep(now: StoreFixture.now, bytesMax: 1 << 20) {}
        #expect(fixture.store.memory.usedBytes <= 8 << 20)
        #expect(fixture.store.memory.entries > baseline.entries * 2 / 3, "\(baseline) \(fixture.store.memory)")
        #expect(fixture.store.checkInvariants() == nil)
        #expect(fixture.store.expire(now: Tick(StoreFixture.now.value &+ 5000), entriesMax: .max) > 0)
        #expect(fixture.store.memory.entries == 0)
        #expect(fixture.store.checkInvariants() == nil)
    }
}
