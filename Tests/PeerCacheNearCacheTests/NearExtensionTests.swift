import PeerCacheCore
import PeerCacheNearCache
import PeerCacheTestTraits
import Testing

@Suite(.parallel) struct NearExtensionTests {
    private let near = NearFixture()

    private func extend(_ key: String, now: Int64, to expiry: Int64) -> Bool {
        Array(key.utf8).withUnsafeBytes {
            near.store.extend(hash: NearFixture.hash(key), cache: near.cache, key: $0, now: MonotonicTime(milliseconds: now)) { _ in
                MonotonicTime(milliseconds: expiry)
            }
        }
    }

    @Test func expiredEntryIsKeptAndCanBeExtendedUntilItsDeadline() {
        // There are enough entries to make the tables grow.
        for key in 0..<900 {
            near.insert("\(key)", key, expires: 10, deadline: 100 + Int64(key))
        }
        #expect(near.store.sweep(now: MonotonicTime(milliseconds: 50), entriesMax: 1000) == 0)
        #expect(near.get("7", now: 50) == nil)
        #expect(!extend("7", now: 50, to: 50))
        #expect(near.get("7", now: 50) == nil)
        #expect(extend("7", now: 50, to: 60))
        #expect(near.get("7", now: 59) == 7)
        #expect(near.get("7", now: 60) == nil)
        #expect(extend("7", now: 60, to: 1000))
        #expect(near.get("7", now: 106) == 7)
        #expect(near.get("7", now: 107) == nil)
        #expect(!extend("7", now: 107, to: 1000))
        #expect(near.store.sweep(now: MonotonicTime(milliseconds: 107), entriesMax: 1000) == 8)
    }

    @Test func removeAllRejectsValuesThatWereRequestedEarlier() {
        let token = near.store.token(hash: NearFixture.hash("key"), cache: near.cache)
        near.store.removeAll()
        #expect(near.insert("key", token: token) == .superseded)
    }

    @Test func invalidatedEntryCannotBeExtended() {
        near.insert("stale", expires: 10, deadline: 100)
        near.store.markPossiblyStale(cache: near.cache)
        #expect(!extend("stale", now: 20, to: 30))
        #expect(!extend("missing", now: 20, to: 30))
    }
}
