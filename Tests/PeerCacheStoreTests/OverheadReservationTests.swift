import PeerCacheCore
import PeerCacheStore
import PeerCacheStoreFixtures
import PeerCacheTestTraits
import Testing

@Suite(.parallel) struct OverheadReservationTests {
    @Test func reservationEvictsSmallValuesThatAreScatteredOverPages() throws {
        let fixture = try StoreFixture(limit: 2 << 20)
        let count = 30_000
        for number in 0..<count {
            fixture.apply(fixture.key("key \(number)"), StoreFixture.stamp(number + 1))
        }
        // Reading in another order spreads the least recently used values over all pages.
        for number in 0..<count {
            _ = fixture.read(fixture.key("key \(number * 7_919 % count)"))
        }
        let entryCount = fixture.store.usage(of: fixture.cache).entries

        for number in 1..<90 {
            try fixture.store.reserveOverhead(of: fixture.store.register("cache \(number)"))
        }
        #expect(fixture.store.usage(of: fixture.cache).entries < entryCount)
        #expect(fixture.store.checkInvariants() == nil)
    }
}
