import PeerCacheCore
import PeerCacheStoreFixtures
import Testing

@testable import PeerCacheStore
import PeerCacheTestTraits

/// Tests that the store reports why a key has no value. Each store is first filled with 300,000 entries. The tests then check 100,000
/// misses for each cause. Debug builds use a tenth of these numbers.
@Suite(.parallel) struct RemovalCauseTests {
    private static let count = _isDebugAssertConfiguration() ? 10_000 : 100_000

    /// A full store that has one cache and holds all slots. Its clock advances by 1 ms after every 100 writes.
    private final class Subject {
        let store: ByteStore
        let cache: CacheIndex
        var milliseconds = StoreFixture.milliseconds
        var writes: UInt64 = 0
        var now: Tick { Tick(at: WallTime(milliseconds: milliseconds)) }

        init() throws {
            store = try ByteStore(limit: 10 << 20 + RemovalCauseTests.count * 200, shards: nil)
            cache = try store.register("users")
            store.adoptAllSlots()
            put("first", 0..<RemovalCauseTests.count * 3)
        }

        func with<Result>(_ kind: String, _ number: Int, _ body: (KeyID, [UInt8]) -> Result) -> Result {
            let key = TestKey("\(kind) \(number)", hash: publicHash("\(kind) \(number)", seed: 7), cache: cache)
            return body(key.id, key.bytes)
        }

        func stamp() -> Stamp {
            writes += 1
            if writes.isMultiple(of: 100) {
                milliseconds += 1
            }
            return Stamp(clock: ClockReading(rawValue: milliseconds << 16 | writes & 0xFFFF), origin: 1)
        }

        func put(_ kind: String, _ numbers: Range<Int>, ttl: Duration? = nil, tags: ValueTags = .empty) {
            let value: [UInt8] = [1]
            tags.bytes.withUnsafeBytes { tags in
                for number in numbers {
                    let stamp = stamp()
                    with(kind, number) {
                        _ = store.apply($0, $1, value: value, tags: tags, stamp: stamp, ttl: ttl, kind: .fill, now: now)
                    }
                }
            }
        }

        /// Returns the number of keys that miss, and the fraction of those misses that the store attributes to `cause`.
        func misses(_ kind: String, _ cause: RemovalCause?) -> (count: Int, right: Double) {
            var misses = 0
            var right = 0
            for number in 0..<RemovalCauseTests.count {
                with(kind, number) { id, key in
                    if store.visit(id, key, now: now, { _, _ in }) {
                        return
                    }
                    misses += 1
                    if store.past(id, key, now: now)?.cause == cause {
                        right += 1
                    }
                }
            }
            return (misses, Double(right) / Double(max(1, misses)))
        }

        func runMaintenance() {
            _ = store.expire(now: now, entriesMax: .max)
            while store.sweep(now: now, bytesMax: 1 << 20) {}
        }
    }

    @Test func keyThatWasNeverStoredHasNoCause() throws {
        let subject = try Subject()
        subject.put("others", 0..<Self.count)  // These writes evict other keys, which records their causes.
        let (count, right) = subject.misses("never", nil)
        #expect(count == Self.count, "\(right)")
        #expect(right >= 0.95, "\(right)")
        #expect(subject.store.checkInvariants() == nil)
    }

    @Test func reportsEviction() throws {
        let subject = try Subject()
        subject.put("evicted", 0..<Self.count)
        var others = 0
        while subject.with("evicted", Self.count - 1, { subject.store.storedInfo($0, $1) != nil }) {
            subject.put("others", others..<others + 1000)
            others += 1000
        }
        let (count, right) = subject.misses("evicted", .evicted)
        #expect(count > Self.count * 9 / 10, "\(right) of \(count)")
        #expect(right >= 0.95, "\(right) of \(count)")
    }

    @Test func reportsExpiry() throws {
        let subject = try Subject()
        subject.put("expired", 0..<Self.count, ttl: .seconds(10))
        subject.milliseconds += 11_000
        #expect(subject.misses("expired", .expired) == (Self.count, 1))
        subject.runMaintenance()
        let (count, right) = subject.misses("expired", .expired)
        #expect(count == Self.count, "\(right)")
        #expect(right >= 0.95, "\(right)")
    }

    @Test func reportsRemoval() throws {
        let subject = try Subject()
        subject.put("removed", 0..<Self.count)
        for number in 0..<Self.count {
            let stamp = subject.stamp()
            subject.with("removed", number) {
                _ = subject.store.applyTombstone(
                    $0,
                    $1,
                    stamp: stamp,
                    keep: subject.now.later(by: TickSpan(ticks: 10_000)),
                    now: subject.now
                )
            }
        }
        subject.runMaintenance()  // This collects most of the tombstones, because they exceed their share of the limit.
        let (count, right) = subject.misses("removed", .removed)
        #expect(count == Self.count, "\(right)")
        #expect(right >= 0.95, "\(right)")
    }

    @Test func reportsTagRemoval() throws {
        let subject = try Subject()
        let tag = HashedTag(rawValue: 77)
        subject.put("tagged", 0..<Self.count, tags: ValueTags([tag]))
        subject.milliseconds += 1
        subject.store.removeTags(
            [TagRemovalRecord(tag: tag, clock: ClockReading(at: WallTime(milliseconds: subject.milliseconds)))],
            in: subject.cache
        )
        #expect(subject.misses("tagged", .tagged) == (Self.count, 1))
        // The removed values are dropped one by one as new values need the room.
        subject.put("others", 0..<Self.count)
        let (count, right) = subject.misses("tagged", .tagged)
        #expect(count == Self.count, "\(right)")
        #expect(right >= 0.95, "\(right)")
    }

    @Test func reportsClearedCacheAsRemoval() throws {
        let subject = try Subject()
        subject.put("cleared", 0..<1000)
        subject.store.raiseClearWatermark(subject.cache, to: subject.stamp())
        #expect(
            subject.store.past(subject.with("cleared", 1) { id, _ in id }, Array("cleared 1".utf8), now: subject.now)?.cause
                == .removed
        )
        subject.runMaintenance()
        #expect(subject.with("cleared", 999) { subject.store.past($0, $1, now: subject.now) }?.cause == .removed)
    }

    /// The latest cause is reported, and it is still available after the key has been written again.
    @Test func latestCauseReplacesEarlierCauses() throws {
        let subject = try Subject()
        subject.put("key", 0..<1, ttl: .seconds(1))
        subject.milliseconds += 2000
        subject.runMaintenance()
        let expired = try #require(subject.with("key", 0) { subject.store.past($0, $1, now: subject.now) })
        #expect(expired.cause == .expired)
        #expect(abs(expired.at.distance(to: subject.now)) <= 32)
        subject.put("key", 0..<1)
        #expect(subject.with("key", 0) { subject.store.past($0, $1, now: subject.now) }?.cause == .expired)
        let stamp = subject.stamp()
        subject.with("key", 0) {
            _ = subject.store.applyTombstone($0, $1, stamp: stamp, keep: subject.now.later(by: TickSpan(ticks: 100)), now: subject.now)
        }
        #expect(subject.with("key", 0) { subject.store.past($0, $1, now: subject.now) }?.stamp == stamp)
        subject.put("key", 0..<1)
        #expect(subject.with("key", 0) { subject.store.past($0, $1, now: subject.now) }?.cause == .removed)
    }

    /// One entry expires every five seconds. The store must report the time of each expiry accurately, regardless of the record's position
    /// in the table of removal causes.
    @Test func smallStoreReportsCauseAndTime() throws {
        let store = try ByteStore(limit: 4 << 20, shards: 1)
        let cache = try store.register("users")
        store.adoptAllSlots()
        var milliseconds = StoreFixture.milliseconds
        for number in 0..<300 {
            let key = TestKey("key \(number)", hash: publicHash("key \(number)", seed: 7), cache: cache)
            let value: [UInt8] = [1]
            _ = store.apply(
                key.id,
                key.bytes,
                value: value,
                stamp: Stamp(clock: ClockReading(at: WallTime(milliseconds: milliseconds)), origin: 1),
                ttl: .seconds(1),
                kind: .fill,
                now: Tick(at: WallTime(milliseconds: milliseconds))
            )
            milliseconds += 5000
            let now = Tick(at: WallTime(milliseconds: milliseconds))
            _ = store.expire(now: now, entriesMax: .max)
            let found = store.past(key.id, key.bytes, now: now)
            let past = try #require(found)
            #expect(past.cause == .expired, "\(number): \(past.at.distance(to: now))")
            #expect(abs(past.at.distance(to: now)) <= 40, "\(number): \(past.at.distance(to: now))")
        }
        #expect(store.checkInvariants() == nil)
    }

    @Test func removalCausesTakeAtMostOneBytePerEntry() throws {
        let subject = try Subject()
        let memory = subject.store.memory
        #expect(subject.store.removalCauseBytes <= memory.entries, "\(subject.store.removalCauseBytes) bytes for \(memory.entries) entries")
        #expect(subject.store.removalCauseBytes > memory.entries / 2)
    }
}

extension ByteStore {
    /// The bytes that the store uses to remember why entries were removed.
    fileprivate var removalCauseBytes: Int {
        (0..<shardCount).reduce(0) { $0 + lockedShards[$1].withLock { $0.order.removalCauses.bytes } }
    }
}
