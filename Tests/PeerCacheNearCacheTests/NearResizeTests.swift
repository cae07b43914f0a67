import PeerCacheCore
import PeerCacheNearCache
import PeerCacheTestTraits
import Testing

@Suite(.parallel) struct NearResizeTests {
    private let near = NearFixture(entries: 10_000)
    private let objects = Tracked.Count()
    private let entryCost: Int

    /// Inserts the first key, to learn what an entry costs.
    init() {
        near.insert("key-1000", count: objects, isWrite: true)
        entryCost = near.store.usage.cost
    }

    private func resize(entries: Int, evictionsMax: Int = .max) {
        near.store.resize(toCost: entries * entryCost, now: .zero, evictionsMax: evictionsMax)
    }

    private func insert(_ keys: Range<Int>) {
        for key in keys {
            near.insert("key-\(key)", count: objects, isWrite: true)
        }
    }

    @Test func storeKeepsToItsLimitAndReleasesTheExcessWhenItShrinks() {
        resize(entries: 700)
        insert(1_001..<1_800)
        #expect(near.store.usage.entries == 700)
        resize(entries: 100)
        near.store.releaseRetired()
        #expect(near.store.usage.entries == 100)
        #expect(objects.value == 100)
    }

    @Test func insertionDoesNotEvictWhatAResizeHasLeft() {
        insert(1_001..<1_300)
        resize(entries: 100, evictionsMax: 50)
        insert(1_300..<1_310)
        #expect(near.store.usage.entries == 250)
    }
}
