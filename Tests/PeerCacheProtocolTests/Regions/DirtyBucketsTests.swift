import PeerCacheCore
import PeerCacheProtocol
import Testing
import PeerCacheTestTraits

@Suite(.parallel) struct DirtyBucketsTests {
    private func buckets(_ indices: Int...) -> BucketSet {
        BucketSet(indices.compactMap { BucketIndex(index: $0) })
    }

    @Test func bucketSetRoundTripsAndSupportsSetOperations() throws {
        var set = buckets(0, 7, 8, 4_711, BucketIndex.count - 1)
        #expect(set.buckets.map(\.index).sorted() == [0, 7, 8, 4_711, BucketIndex.count - 1])
        #expect(set.buckets.count == 5)
        let bytes = set.bytes
        #expect(bytes.count == BucketSet.byteCount)
        #expect(bytes.withUnsafeBytes { BucketSet($0) } == set)
        #expect(bytes.dropLast().withUnsafeBytes { BucketSet($0) } == nil)
        #expect(set.intersection(SlotSet([Slot(index: 0)].compactMap(\.self))) == buckets(0, 7))
        set.formUnion(buckets(1, 7))
        #expect(set.buckets.count == 6)
        #expect(BucketSet.all.buckets.count == BucketIndex.count)
        #expect(BucketSet().isEmpty)
    }

    /// If an invalidation reaches the other region late, the write may also reach that region's database late. A reload in that region
    /// could then cache the old row, so the invalidation is sent a second time.
    @Test func delayedInvalidationIsRepeated() {
        var dirty = DirtyBuckets()
        #expect(dirty.take(at: WallTime(milliseconds: 0)) == nil)
        #expect(dirty.dirtySince == nil)
        dirty.markDirty(buckets(1), at: WallTime(milliseconds: 1_000))
        dirty.markDirty(buckets(2), at: WallTime(milliseconds: 50_000))
        #expect(dirty.dirtySince == WallTime(milliseconds: 1_000))
        #expect(dirty.take(at: WallTime(milliseconds: 61_000)) == buckets(1, 2))
        // Only one request is in flight at a time.
        dirty.markDirty(buckets(3), at: WallTime(milliseconds: 61_000))
        #expect(dirty.take(at: WallTime(milliseconds: 61_000)) == nil)
        #expect(dirty.dirtySince == WallTime(milliseconds: 1_000))
        #expect(dirty.all == buckets(1, 2, 3))
        dirty.requeue(at: WallTime(milliseconds: 61_000))
        #expect(dirty.dirtySince == WallTime(milliseconds: 1_000))
        #expect(dirty.take(at: WallTime(milliseconds: 61_000)) == buckets(1, 2, 3))
        dirty.acknowledge(at: WallTime(milliseconds: 61_000), lag: .seconds(5))
        #expect(dirty.dirtySince == nil)
        #expect(dirty.all == buckets(1, 2, 3))
        #expect(dirty.take(at: WallTime(milliseconds: 120_999)) == nil)
        // Bucket 4 becomes dirty at the moment when buckets 1 to 3 are due to be sent again. One request carries all four buckets. Bucket 4
        // is then sent again on its own schedule.
        dirty.markDirty(buckets(4), at: WallTime(milliseconds: 121_000))
        #expect(dirty.take(at: WallTime(milliseconds: 121_000)) == buckets(1, 2, 3, 4))
        dirty.acknowledge(at: WallTime(milliseconds: 121_000), lag: .seconds(5))
        #expect(dirty.all == buckets(4))
        #expect(dirty.take(at: WallTime(milliseconds: 125_999)) == nil)
        #expect(dirty.take(at: WallTime(milliseconds: 126_000)) == buckets(4))
        // Schedule bucket 5 to be sent again while a request for bucket 4 is in flight. Requeuing that request must not affect bucket 5.
        dirty.scheduleRepeat(buckets(5), delay: .seconds(10), lag: .seconds(5), at: WallTime(milliseconds: 126_000))
        dirty.requeue(at: WallTime(milliseconds: 126_000))
        #expect(dirty.take(at: WallTime(milliseconds: 126_000)) == buckets(4))
        dirty.acknowledge(at: WallTime(milliseconds: 126_000), lag: .seconds(5))
        #expect(dirty.take(at: WallTime(milliseconds: 135_999)) == nil)
        #expect(dirty.take(at: WallTime(milliseconds: 136_000)) == buckets(5))
        dirty.acknowledge(at: WallTime(milliseconds: 136_000), lag: .seconds(5))
        #expect(dirty.take(at: WallTime(milliseconds: 136_000)) == buckets(4))
        dirty.acknowledge(at: WallTime(milliseconds: 136_000), lag: .seconds(5))
        #expect(dirty.all.isEmpty)
        #expect(dirty.take(at: WallTime(milliseconds: 1 << 50)) == nil)
    }

    @Test func replicatedWritesAreTrackedFor15SecondsOrWhileRegionIsUnreachable() throws {
        var recent = RecentReplicatedWrites()
        recent.tick(at: WallTime(milliseconds: 100_000), keepsRecords: false)
        let bucket = try #require(BucketIndex(index: 5))
        let slot = try #require(Slot(index: 0))
        let owner = PeerID(high: 0, low: 1)
        recent.insert(bucket)
        #expect(recent.takeBucketsOfDepartedOwners { _ in true }.isEmpty)
        recent.moved(slot, from: owner)
        for time in stride(from: UInt64(100_100), to: 300_000, by: 100) {
            recent.tick(at: WallTime(milliseconds: time), keepsRecords: true)
        }
        recent.tick(at: WallTime(milliseconds: 314_000), keepsRecords: false)
        #expect(recent.takeBucketsOfDepartedOwners { $0 != owner }.isEmpty)
        recent.tick(at: WallTime(milliseconds: 315_000), keepsRecords: false)
        #expect(recent.buckets == buckets(5))
        #expect(recent.takeBucketsOfDepartedOwners { $0 == owner } == buckets(5))
        #expect(recent.takeBucketsOfDepartedOwners { $0 == owner }.isEmpty, "the buckets were already taken")
        recent.tick(at: WallTime(milliseconds: 330_000), keepsRecords: false)
        #expect(recent.buckets.isEmpty)
    }
}
