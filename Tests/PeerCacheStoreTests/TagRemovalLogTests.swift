import PeerCacheCore
import PeerCacheProtocol
import PeerCacheStore
import PeerCacheStoreFixtures
import PeerCacheTestTraits
import Testing

/// Exact tag removal in the store, and the bound on its memory.
@Suite(.parallel) struct TagRemovalLogTests {
    /// The store is small, so that its log rotates after 512 removals.
    private let fixture: StoreFixture

    init() throws {
        fixture = try StoreFixture(limit: 2 << 20)
    }

    private func tag(_ number: Int) -> HashedTag {
        HashedTag(rawValue: publicHash("tag \(number)"))
    }

    @discardableResult
    private func store(_ key: TestKey, tags: [HashedTag], at time: Int, kind: WriteKind = .explicit, bytes: Int = 8) -> WriteResult {
        let value = [UInt8](repeating: 1, count: bytes)
        return ValueTags(tags).bytes.withUnsafeBytes { tags in
            key.bytes.withUnsafeBytes { name in
                value.withUnsafeBytes { value in
                    fixture.store.apply(
                        key.id,
                        name.bytes,
                        value: value.bytes,
                        tags: tags,
                        stamp: StoreFixture.stamp(time),
                        ttl: nil,
                        kind: kind,
                        now: StoreFixture.now
                    )
                }
            }
        }
    }

    private func remove(_ tags: some Sequence<HashedTag>, at time: Int, in cache: CacheIndex? = nil) {
        let records = tags.map { TagRemovalRecord(tag: $0, clock: StoreFixture.stamp(time).clock) }
        fixture.store.removeTags(records, in: cache ?? fixture.cache)
    }

    @Test(arguments: [1, 5, 7, 8, 100, 128, ValueTags.countMax]) func everyTagRemovesTheValue(count: Int) {
        let tags = (0..<count).map(tag)
        let key = fixture.key(String(repeating: "k", count: 1024))
        for (index, removed) in tags.enumerated() {
            store(key, tags: tags, at: 2 * index, bytes: 5000)
            #expect(fixture.read(key)?.valueBytes == 5000)
            remove([removed], at: 2 * index + 1)
            #expect(fixture.read(key) == nil)
        }
        #expect(fixture.store.checkInvariants() == nil)
    }

    @Test func unrelatedRemovalsRemoveNothingAndMemoryStaysBounded() {
        let keys = (0..<1000).map { fixture.key("\($0)") }
        for (number, key) in keys.enumerated() {
            store(key, tags: (0..<20).map { tag(-20 * number - $0 - 1) }, at: 1)
        }
        let before = fixture.store.memory.usedBytes
        remove((0..<5000).map(tag), at: 2)
        #expect(keys.allSatisfy { fixture.read($0) != nil })
        let charge = fixture.store.tagLog.charge
        #expect(charge > 0)
        #expect(charge <= fixture.store.memory.limit / 32)
        #expect(fixture.store.memory.usedBytes == before + charge)
        #expect(fixture.store.checkInvariants() == nil)
    }

    @Test func removalAppliesToOneCacheAndComparesTheWholeHash() throws {
        let key = fixture.key("key")
        store(key, tags: [tag(1)], at: 1)
        remove([tag(1)], at: 2, in: try fixture.store.register("other"))
        remove([HashedTag(rawValue: tag(1).rawValue ^ 1 << 40)], at: 2)
        #expect(fixture.read(key) != nil)
    }

    @Test(arguments: [false, true]) func removedValuesStayRemovedAfterTheirRecordIsDiscarded(sweepsInBackground: Bool) {
        let stored = fixture.key("stored")
        let late = fixture.key("late")
        let loaded = fixture.key("loaded")
        store(stored, tags: [tag(-1)], at: 1)
        remove([tag(-1)], at: 10)
        for batch in 0..<30 {
            remove((100 * batch..<100 * batch + 100).map(tag), at: 20)
            if sweepsInBackground {
                fixture.store.sweepRemovedTags(workMax: 1 << 20)
            }
            // An old value with the removed tag arrives late. By now, the background sweep for that removal may have passed the value's
            // slot.
            if batch == 6 {
                store(late, tags: [tag(-1)], at: 2)
            }
        }
        #expect(fixture.store.tagLog.discardedClock(in: fixture.cache) > StoreFixture.stamp(10).clock)
        #expect(fixture.read(stored) == nil)
        #expect(fixture.read(late) == nil)
        #expect(store(loaded, tags: [tag(-1)], at: 3, kind: .fill) == .discarded)
        #expect(store(loaded, tags: [tag(-1)], at: 30, kind: .fill) == .stored)
        // An old value from a handoff is accepted, because the previous owner has already checked its tags.
        let handedOff = fixture.key("handed over", slot: Slot(index: 1))
        if let slot = Slot(index: 1) {
            fixture.store.adopt(slot)
        }
        store(handedOff, tags: [tag(-2)], at: 1)
        #expect(fixture.read(handedOff) != nil)
    }

    @Test func transferredValueWithARemovedTagDoesNotRejectOlderValues() {
        remove([tag(1)], at: 10)
        for number in 0..<100 {
            store(fixture.key("removed \(number)"), tags: [tag(1)], at: 5)
        }
        for number in 0..<100 {
            #expect(store(fixture.key("\(number)"), tags: [], at: 1) == .stored)
        }
    }

    @Test func logTakesItsMemoryFromAFullStore() {
        for number in 0..<4000 {
            store(fixture.key("\(number)"), tags: [], at: number + 1, bytes: 900)
        }
        remove((0..<2000).map(tag), at: 5000)
        #expect(fixture.store.memory.usedBytes <= fixture.store.memory.limit)
        #expect(fixture.store.checkInvariants() == nil)
    }

    @Test func transfersCarryAnyNumberOfTags() throws {
        let counts = [1, 7, 8, 128]
        for count in counts {
            store(fixture.key("\(count)"), tags: (0..<count).map(tag), at: count, bytes: count)
        }
        let page = try #require(
            fixture.store.transferBatch(PullRequest(slots: [fixture.slot], bucket: 0), now: StoreFixture.now) { _ in [0] }
        )
        var found: [Int] = []
        _ = try page.withUnsafeBytes { page in
            try PayloadDecoder.transferBatch(page) { bucket, _ in
                for entry in bucket.entries where entry.kind == .value && entry.tags == ValueTags((0..<entry.value.count).map(tag)) {
                    found.append(entry.value.count)
                }
            }
        }
        #expect(found.sorted() == counts)
    }

    @Test func malformedTagsAndRemovalsAreRejected() throws {
        for length in [4, 12, 5 * 8, 193 * 8, 256 * 8] {
            #expect([UInt8](repeating: 1, count: length).withUnsafeBytes { ValueTags($0) } == nil)
        }
        func decode(_ bytes: [UInt8]) -> WireTagRemovals? {
            bytes.withUnsafeBytes { try? WireTagRemovals($0) }
        }
        let record = TagRemovalRecord(tag: tag(1), clock: ClockReading(rawValue: 5))
        let valid = WireTagRemovals(records: [record], recipients: [7])
        #expect(decode(valid.bytes) == valid)
        #expect(decode(WireTagRemovals(records: Array(repeating: record, count: WireTagRemovals.countMax + 1)).bytes) == nil)
        #expect(decode([0x0A, 8, 1, 1, 1, 1, 1, 1, 1, 1]) == nil, "a tag without a clock")
    }
}
