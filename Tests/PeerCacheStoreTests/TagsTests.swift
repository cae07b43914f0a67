import PeerCacheCore
import PeerCacheProtocol
import PeerCacheStore
import PeerCacheStoreFixtures
import PeerCacheTestTraits
import Testing

/// Tests that tags are stored and transferred with their value, and that removing one of them turns the value into a miss.
@Suite(.parallel) struct TagsTests {
    private let fixture: StoreFixture

    init() throws {
        fixture = try StoreFixture()
    }

    @discardableResult
    private func apply(
        _ key: TestKey,
        _ value: [UInt8] = [1, 2, 3],
        tags: [UInt64],
        _ stamp: Stamp,
        in fixture: StoreFixture? = nil
    ) -> WriteResult {
        ValueTags(tags.map(HashedTag.init(rawValue:))).bytes.withUnsafeBytes { tags in
            (fixture ?? self.fixture).store.apply(
                key.id,
                key.bytes,
                value: value,
                tags: tags,
                stamp: stamp,
                ttl: nil,
                kind: .explicit,
                now: StoreFixture.now
            )
        }
    }

    /// The store reads or lays out a value differently at certain lengths. The test uses lengths near those boundaries.
    @Test(arguments: [0, 1, 7]) func valuesRoundTripWithAndWithoutTags(count: Int) throws {
        let tags = ValueTags((0..<count).map { HashedTag(rawValue: UInt64($0) &* 0x9E37_79B1) })
        #expect(tags.count == count)
        let lengths = [0, 1, 8, 950, 1_000] + Array(4_040...4_100) + Array(8_150...8_200) + [70_000, 200_000]
        for (number, length) in lengths.enumerated() {
            let value = (0..<length).map { UInt8(truncatingIfNeeded: $0 &* 7 &+ $0 >> 8) }
            let key = fixture.key("\(number)")
            let bytes = key.bytes
            let result = tags.bytes.withUnsafeBytes { tags in
                fixture.store.apply(
                    key.id,
                    bytes,
                    value: value,
                    tags: tags,
                    stamp: StoreFixture.stamp(number),
                    ttl: nil,
                    kind: .fill,
                    now: StoreFixture.now
                )
            }
            #expect(result == .stored)
            #expect(
                fixture.store.withValue(key.id, bytes, now: StoreFixture.now) { $1.withUnsafeBytes { Array($0) } } == value,
                "\(length) bytes"
            )
            var parts: ([UInt8], [UInt8])?
            fixture.store.visit(key.id, bytes, now: StoreFixture.now, withTags: true) { info, content in
                content.withUnsafeBytes {
                    let (tags, value) = info.split($0)
                    parts = (Array(tags), Array(value))
                }
            }
            #expect(parts?.0 == tags.bytes, "\(length) bytes")
            #expect(parts?.1 == value, "\(length) bytes")
            var copy = [UInt8](repeating: 0, count: tags.bytes.count + length)
            _ = copy.withUnsafeMutableBytes { fixture.store.copy(key.id, bytes, into: $0, now: StoreFixture.now, withTags: true) }
            #expect(copy == tags.bytes + value, "\(length) bytes")
            copy = [UInt8](repeating: 0, count: length)
            _ = copy.withUnsafeMutableBytes { fixture.store.copy(key.id, bytes, into: $0, now: StoreFixture.now) }
            #expect(copy == value, "\(length) bytes")
            #expect(fixture.store.tags(key.id, bytes) == tags)
            #expect(fixture.storedInfo(key)?.valueBytes == length)
        }
        #expect(fixture.store.checkInvariants() == nil)
    }

    @Test func tagRemovalAppliesOnlyToOlderValues() {
        let one = fixture.key("one")
        let both = fixture.key("both")
        let other = fixture.key("other")
        let none = fixture.key("none")
        apply(one, tags: [1], StoreFixture.stamp(1))
        apply(both, tags: [1, 2], StoreFixture.stamp(2))
        apply(other, tags: [3], StoreFixture.stamp(3))
        fixture.apply(none, StoreFixture.stamp(4))
        fixture.store.removeTags([TagRemovalRecord(tag: HashedTag(rawValue: 1), clock: StoreFixture.stamp(10).clock)], in: fixture.cache)
        for key in [one, both] {
            #expect(fixture.read(key) == nil)
            #expect(fixture.storedInfo(key) == nil)
        }
        for key in [other, none] {
            #expect(fixture.read(key) != nil)
            #expect(fixture.storedInfo(key) != nil)
        }
        // The removal raises the key's latest known stamp, so that a concurrent update notices the removal. The store rejects writes that
        // are older than the removed value.
        #expect(fixture.knownStamp(both) > StoreFixture.stamp(2))
        #expect(apply(both, tags: [], StoreFixture.stamp(1)) == .discarded)
        // A value that was loaded before the tag removal reads as a miss. A value that was loaded afterwards is a hit.
        apply(one, tags: [1], StoreFixture.stamp(9))
        #expect(fixture.read(one) == nil)
        apply(one, tags: [1], StoreFixture.stamp(11))
        #expect(fixture.read(one) != nil)
        fixture.store.resetClearWatermarks()
        apply(both, tags: [1], StoreFixture.stamp(5))
        #expect(fixture.read(both) != nil)
        #expect(fixture.store.checkInvariants() == nil)
    }

    @Test func takeoverTransfersTags() throws {
        let target = try StoreFixture()
        let request = PullRequest(slots: [fixture.slot], bucket: 0)
        let keys = (0..<40).map { fixture.key("\($0)") }
        for (number, key) in keys.enumerated() {
            apply(key, tags: number % 2 == 0 ? [1, 2] : [3], StoreFixture.stamp(number))
        }
        let long = fixture.key("long")
        apply(long, [UInt8](repeating: 1, count: 20_000), tags: [1], StoreFixture.stamp(1))
        let page = try #require(fixture.store.transferBatch(request, now: StoreFixture.now) { _ in [0] })
        let context = BatchContext(
            cache: { _ in target.cache },
            isReplica: { _, _ in true },
            hash: { publicHash(String(decoding: $1, as: UTF8.self)) >> 14 },
            accepts: { _ in true },
            now: StoreFixture.now
        )
        let result = try page.withUnsafeBytes { try target.store.merge($0, request: request, isPossiblyStale: false, context) }
        #expect(result.deferred.map(\.key.bytes) == [long.bytes])
        for key in keys {
            #expect(target.store.tags(key.id, key.bytes) == fixture.store.tags(key.id, key.bytes))
        }

        target.store.removeTags([TagRemovalRecord(tag: HashedTag(rawValue: 2), clock: StoreFixture.stamp(100).clock)], in: target.cache)
        for (number, key) in keys.enumerated() {
            #expect((target.read(key) == nil) == (number % 2 == 0))
        }
    }
}
