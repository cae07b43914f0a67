import Testing

@testable import PeerCacheStore
import PeerCacheTestTraits

/// Tests the LRU policy in both modes. In exact mode, every hit moves an entry to the front. Otherwise, an entry moves at most once per
/// era, which is a period measured in inserts.
@Suite(.parallel) struct EraLRUTests {
    /// Requests each letter from a cache with room for `capacity` entries. The returned log has an uppercase letter for a hit, a lowercase
    /// letter for a miss, and `-x` for an eviction.
    private func replay(_ letters: String, capacity: Int, exact: Bool) -> String {
        let cache = TestPolicy(.lru, movesOnEveryHit: exact)
        var resident: [Character: UInt32] = [:]
        var log = ""
        for letter in letters {
            if let handle = resident[letter] {
                cache.hit(handle)
                log += letter.uppercased()
                continue
            }
            if cache.cost >= capacity {
                let victim = cache.evict()
                guard let name = resident.first(where: { $0.value == victim })?.key else {
                    return log + "?"
                }
                resident[name] = nil
                log += "-\(name)"
            }
            resident[letter] = cache.insert(key: Int(letter.asciiValue ?? 0))
            log += "\(letter)"
        }
        return log
    }

    @Test func evictsLeastRecentlyUsedEntry() {
        #expect(replay("abcdefabc", capacity: 3, exact: true) == "abc-ad-be-cf-da-eb-fc")
        #expect(replay("abcadaebf", capacity: 3, exact: true) == "abcA-bdA-ce-db-af")
        #expect(replay("abccbad", capacity: 3, exact: true) == "abcCBA-cd")
        #expect(replay("aaabbbab", capacity: 1, exact: true) == "aAA-abBB-ba-ab")
        #expect(replay("abab", capacity: 2, exact: true) == "abAB")
    }

    /// A hit moves an entry at most once per era. With fewer than 32 entries, every insert begins a new era, so the first hit after an
    /// insert always moves the entry.
    @Test func smallCacheMovesEntryOnFirstHitAfterInsert() {
        #expect(replay("abcadaebf", capacity: 3, exact: false) == "abcA-bdA-ce-db-af")
    }

    @Test func hitMovesEntryOncePerEra() {
        let cache = TestPolicy(.lru)
        let handles = (0..<73).map { cache.insert(key: $0) }
        // A new era begins every four inserts here. A hit does not move an entry that is already marked with the current era.
        let current = handles.filter { cache.entries.era($0) == cache.era }
        #expect(!current.isEmpty)
        #expect(current.count <= 4)
        let order = cache.entries.handles(cache.policy.lru)
        for handle in current {
            cache.hit(handle)
        }
        #expect(cache.entries.handles(cache.policy.lru) == order)
        // An entry that was last moved in an earlier era moves to the front, but only on its first hit.
        cache.hit(handles[0])
        #expect(cache.policy.lru.front == handles[0])
        #expect(cache.entries.era(handles[0]) == cache.era)
        cache.hit(handles[1])
        cache.hit(handles[0])
        #expect(cache.policy.lru.front == handles[1])
    }

    @Test func eraLastsASixteenthOfTurnover() {
        let cache = TestPolicy(.lru)
        for number in 0..<1600 {
            cache.insert(key: number)
        }
        let start = cache.era
        for number in 0..<1600 {
            cache.evict()
            cache.insert(key: 2000 + number)
        }
        #expect((15...17).contains(cache.era &- start))
    }

    @Test func victimIsNeverTheSparedEntry() {
        let cache = TestPolicy(.lru)
        let older = cache.insert(key: 0)
        let newer = cache.insert(key: 1)
        #expect(cache.victim(sparing: older) == newer)
        cache.remove(newer)
        #expect(cache.victim(sparing: older) == 0)
        #expect(cache.victim() == older)
    }
}
