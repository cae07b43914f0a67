import PeerCacheCore
import PeerCacheProtocol
import PeerCacheStore
import PeerCacheStoreFixtures
import PeerCacheTestTraits
import Testing

/// Tests transfers of a slot that two caches share. A peer may have all of the slot's entries for one cache while it is still fetching the
/// entries for the other cache. Both the source and the target must keep the two caches' watermarks separate.
@Suite(.parallel) struct CacheWatermarkTransferTests {
    private let source: StoreFixture
    private let target: StoreFixture
    /// A cache with few replicas. The source and the target have each registered both caches.
    private let few = CacheIndex(0)
    /// A cache with many replicas.
    private let many: CacheIndex
    /// A key of the cache `few`.
    private let key: TestKey
    /// A key of the cache `many`, in the same bucket as `key`.
    private let other: TestKey

    init() throws {
        source = try StoreFixture()
        target = try StoreFixture()
        many = try source.store.register("many")
        let targetIndex = try target.store.register("many")
        #expect(targetIndex == many)
        #expect(source.cache == few)
        key = source.key("k")
        var other = Self.neighbour(of: key, "other", source)
        other.id.cache = many
        self.other = other
    }

    /// Returns another key in the same bucket.
    private static func neighbour(of key: TestKey, _ name: String, _ fixture: StoreFixture) -> TestKey {
        var number = 0
        while true {
            let other = fixture.key("\(name) \(number)")
            if other.id.bucket == key.id.bucket {
                return other
            }
            number += 1
        }
    }

    private func raiseWatermark(_ fixture: StoreFixture, to milliseconds: Int) {
        fixture.store.raiseWatermark(of: key.id.bucket, to: StoreFixture.stamp(milliseconds)) { _ in .zero }
    }

    /// Merges the source's entries into the target. The target treats the source as one of several sources.
    private func mergeBatch(isConcerned: @escaping (CacheIndex) -> Bool = { _ in true }) throws {
        let request = PullRequest(slots: [source.slot], bucket: 0)
        let page = try #require(source.store.transferBatch(request, now: StoreFixture.now) { $0 == CacheIndex(0) ? [0] : [1] })
        let context = BatchContext(
            cache: { $0.first.map { CacheIndex(UInt16($0)) } },
            isReplica: { _, _ in true },
            isSourceAuthoritative: { cache, _ in isConcerned(cache) },
            hash: { publicHash(String(decoding: $1, as: UTF8.self)) >> 14 },
            accepts: { _ in true },
            now: StoreFixture.now
        )
        let result = try page.withUnsafeBytes { try target.store.merge($0, request: request, isPossiblyStale: true, context) }
        #expect(result.rejectedCount == 0)
    }

    /// The source's eviction watermark rises before the source starts fetching the cache `few`. Only entries of other caches can have
    /// raised the watermark at that time. The watermark must therefore not remove the target's entries of `few`.
    @Test func earlierWatermarkDoesNotApplyToCacheThatSourceIsFetching() throws {
        raiseWatermark(source, to: 100)
        source.store.beginTransfer(source.slot, [few])
        target.apply(key, StoreFixture.stamp(5))
        target.apply(other, StoreFixture.stamp(5))
        try mergeBatch()
        #expect(target.storedInfo(key) != nil)
        #expect(target.storedInfo(other) == nil)
    }

    /// The source drops an entry of `few` while it is fetching both caches. The target must then reject the entries of `few` that are older
    /// than the dropped entry, even if they arrive after the batch. The target must keep its entries of `many`.
    @Test(arguments: [true, false]) func dropWhileSourceIsFetchingRejectsOlderEntriesOfThatCache(hasOldEntry: Bool) throws {
        source.store.beginTransfer(source.slot, [few, many])
        target.store.beginTransfer(target.slot, [few, many])
        source.apply(key, StoreFixture.stamp(10))
        #expect(source.drop(key))
        if hasOldEntry {
            target.apply(key, StoreFixture.stamp(5))
        }
        target.apply(other, StoreFixture.stamp(5))
        try mergeBatch()
        #expect(target.storedInfo(key) == nil)
        #expect(target.storedInfo(other) != nil)
        #expect(target.apply(key, StoreFixture.stamp(5)) == .discarded)
        #expect(target.knownStamp(other) == StoreFixture.stamp(5))
    }

    /// The source is one of the slot's replicas for the cache `many`. It is not a replica for the cache `few`.
    @Test func entriesAreKeptIfSourceIsNotAuthoritativeForTheirCache() throws {
        target.store.beginTransfer(target.slot, [few, many])
        raiseWatermark(source, to: 100)
        target.apply(key, StoreFixture.stamp(5))
        target.apply(other, StoreFixture.stamp(5))
        try mergeBatch { [many] in $0 == many }
        #expect(target.storedInfo(key) != nil)
        #expect(target.storedInfo(other) == nil)
        // The target still accepts old entries of `few` from another source.
        let late = Self.neighbour(of: key, "late", source)
        #expect(target.apply(late, StoreFixture.stamp(5)) == .stored)
    }
}
