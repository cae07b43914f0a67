import PeerCacheCore
import PeerCacheStore
import PeerCacheStoreFixtures
import PeerCacheTestTraits
import Testing

/// Tests writes that reuse the chunk of the value that they replace. ``ByteStoreReaderTests`` races them with lock-free reads.
@Suite(.parallel) struct InPlaceWriteTests {
    typealias Fixture = StoreFixture

    @Test func overwriteOfTheSameSizeEvictsNothingFromAFullStore() throws {
        let fixture = try Fixture(limit: 1 << 20)
        let keys = (1000..<9000).map { fixture.key("key \($0)") }
        for (number, key) in keys.enumerated() {
            fixture.apply(key, Fixture.stamp(number), bytes: 200)
        }
        let stored = keys.filter { fixture.storedInfo($0) != nil }
        try #require((1..<keys.count).contains(stored.count))
        let newest = try #require(stored.last)

        #expect(fixture.apply(newest, Fixture.stamp(keys.count), bytes: 200) == .stored)
        #expect(keys.count { fixture.storedInfo($0) != nil } == stored.count)
        #expect(fixture.store.checkInvariants() == nil)
    }

    /// The lengths cross every size class up to the limit for reuse and beyond, in both directions.
    @Test func overwritesOfEveryLengthLeaveTheNeighboursIntact() throws {
        let fixture = try Fixture()
        let keys = ["a", "b", "c"].map { fixture.key($0) }
        let lengths = Array(0...400) + (0...400).reversed()
        var expected: [TestKey: [UInt8]] = [:]
        var writes = 0
        for length in lengths {
            for key in keys {
                writes += 1
                let value = [UInt8](repeating: UInt8(truncatingIfNeeded: writes), count: length)
                _ = fixture.store.set(key.id, key.bytes, value: value, ttl: nil, now: Fixture.now) { _ in Fixture.stamp(writes) }
                expected[key] = value
                try #require(keys.allSatisfy { bytes(of: $0, in: fixture) == expected[$0] }, "length \(length)")
            }
        }
        #expect(fixture.store.checkInvariants() == nil)
    }

    @Test(arguments: [Duration?.none, .seconds(1), .seconds(100)], [Duration?.none, .seconds(1), .seconds(100)])
    func overwriteReplacesTheExpiry(oldTTL: Duration?, newTTL: Duration?) throws {
        let fixture = try Fixture()
        let key = fixture.key("a")
        fixture.apply(key, Fixture.stamp(1), ttl: oldTTL)
        fixture.apply(key, Fixture.stamp(2), ttl: newTTL)

        _ = fixture.store.expire(now: Tick(at: Fixture.stamp(10_000).time), entriesMax: 1000)
        let expected = newTTL == .seconds(1) ? nil : Fixture.stamp(2)
        #expect(fixture.storedInfo(key)?.stamp == expected)
        #expect(fixture.store.checkInvariants() == nil)
    }

    @Test(arguments: [nil, StoreFixture.stamp(1)])
    func writeWithoutANewerStampKeepsTheOldBytes(stamp: Stamp?) throws {
        let fixture = try Fixture()
        let key = fixture.key("a")
        _ = fixture.store.set(key.id, key.bytes, value: [1, 2, 3], ttl: nil, now: Fixture.now) { _ in Fixture.stamp(2) }
        _ = fixture.store.set(key.id, key.bytes, value: [4, 5, 6], ttl: nil, now: Fixture.now) { _ in stamp }

        #expect(bytes(of: key, in: fixture) == [1, 2, 3])
        #expect(fixture.store.checkInvariants() == nil)
    }

    /// With a key of one byte, all of these need the smallest size class.
    static let kinds: [EntryInfo.Kind] = [.value, .absence, .removal]

    @Test(arguments: kinds, kinds)
    func overwriteReplacesTheKindOfEntry(old: EntryInfo.Kind, new: EntryInfo.Kind) throws {
        let fixture = try Fixture()
        let key = fixture.key("a")
        for (kind, stamp) in [(old, Fixture.stamp(1)), (new, Fixture.stamp(2))] {
            switch kind {
            case .value:
                fixture.apply(key, stamp, bytes: 1)
            case .absence:
                _ = fixture.store.applyAbsence(key.id, key.bytes, stamp: stamp, ttl: .seconds(10), now: Fixture.now)
            case .removal:
                fixture.applyTombstone(key, stamp)
            }
        }

        let info = try #require(fixture.storedInfo(key))
        #expect(info.stamp == Fixture.stamp(2))
        #expect(info.kind == new)
        #expect((fixture.read(key) != nil) == (new == .value))
        #expect(fixture.store.checkInvariants() == nil)
    }

    @Test func overwriteReplacesTheTags() throws {
        let fixture = try Fixture()
        let key = fixture.key("a")
        let tagLists: [[UInt64]] = [[], [1], [2], [1, 3], []]
        for (number, list) in tagLists.enumerated() {
            let tags = ValueTags(list.map(HashedTag.init(rawValue:)))
            let value = [UInt8](repeating: UInt8(number), count: 40 - tags.bytes.count)
            let stamp = Fixture.stamp(number)
            _ = tags.bytes.withUnsafeBytes {
                fixture.store.apply(key.id, key.bytes, value: value, tags: $0, stamp: stamp, ttl: nil, kind: .explicit, now: Fixture.now)
            }
            #expect(fixture.store.tags(key.id, key.bytes) == tags)
            #expect(bytes(of: key, in: fixture) == value)
        }
    }

    private func bytes(of key: TestKey, in fixture: Fixture) -> [UInt8]? {
        fixture.store.withValue(key.id, key.bytes, now: Fixture.now) { _, value in
            value.withUnsafeBytes { Array($0) }
        }
    }
}
