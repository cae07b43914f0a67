import PeerCacheTestTools
import PeerCacheWireSamples
import Testing

@testable import PeerCacheStore
import PeerCacheTestTraits

/// Tests admission, eviction and window sizing of the W-TinyLFU policy.
@Suite(.parallel) struct TinyLFUTests {
    /// Returns a full policy with the keys `0..<count`, each of which was hit `uses` times after its insert.
    private func full(_ count: Int, uses: Int) -> (cache: TestPolicy, handles: [UInt32]) {
        let cache = TestPolicy(.tinyLFU, entriesExpected: count)
        cache.fit()
        let handles = (0..<count).map { cache.insert(key: $0) }
        for _ in 0..<uses {
            for handle in handles {
                cache.hit(handle)
            }
        }
        return (cache, handles)
    }

    /// Evicts one entry and inserts a new one.
    private func replace(_ key: Int, explicit: Bool = false, in cache: TestPolicy) -> (handle: UInt32, victim: UInt32) {
        let victim = cache.evict()
        return (cache.insert(key: key, explicit: explicit), victim)
    }

    @Test func windowStartsSmall() {
        let (cache, handles) = full(1000, uses: 0)
        #expect((79...81).contains(cache.window.count))
        #expect(cache.count == 1000)
        #expect(cache.main.back == handles[0])
        #expect(cache.window.front == handles[999])
    }

    /// The only remaining entry is too large for the main queue. The policy must not evict it, because it is the entry that is being
    /// replaced.
    @Test func noVictimIfOnlySparedEntryRemains() {
        let (cache, handles) = full(100, uses: 0)
        cache.entries.all[Int(handles[0])].cost = 100
        cache.replaced(handles[0], costBefore: 1, explicit: false)
        for handle in handles.dropFirst() {
            cache.remove(handle)
        }
        #expect(cache.victim(incoming: 1, sparing: handles[0]) == 0)
        #expect(cache.main.count == 1)
        #expect(cache.window.count == 0)
    }

    /// Most entries that were read earlier survive a scan of nine times as many keys as the cache holds. An entry survives a scan of any
    /// length if it is read occasionally during the scan.
    @Test func scanDoesNotFlushMainQueue() {
        let (cache, handles) = full(1000, uses: 2)
        for number in 0..<9000 {
            _ = replace(1000 + number, in: cache)
        }
        let resident = handles.filter { cache.isResident($0) }
        #expect(resident.count > 800, "\(resident.count) of 1000")
        let hot = resident.prefix(500)
        for number in 0..<100_000 {
            if number % 1000 == 0 {
                for handle in hot {
                    cache.hit(handle)
                }
            }
            _ = replace(20_000 + number, in: cache)
        }
        #expect(hot.allSatisfy { cache.isResident($0) })
    }

    @Test func explicitWritesBypassAdmissionFilter() {
        let (cache, handles) = full(500, uses: 3)
        for number in 0..<50 {
            _ = replace(1000 + number, in: cache)
        }
        #expect(handles.count { cache.isResident($0) } >= 500 - 40)
        // Explicit writes enter the main queue even though their keys are new. Entering the main queue clears their `admitted` flag.
        let writes = (0..<200).map { replace(2000 + $0, explicit: true, in: cache).handle }
        #expect(writes.allSatisfy { cache.isResident($0) })
        #expect(cache.entries.queue(writes[0]) == 2)
        #expect(cache.entries.state(writes[0]) & PolicyState.admitted == 0)
    }

    @Test func explicitReplacementBypassesAdmissionFilter() {
        let (cache, _) = full(500, uses: 3)
        let filled = replace(1000, in: cache).handle
        cache.replaced(filled, costBefore: 1, explicit: true)
        cache.entries.setFrequency(filled, 0)
        for number in 0..<200 {
            _ = replace(2000 + number, in: cache)
        }
        #expect(cache.entries.queue(filled) == 2)
    }

    /// A key that is requested often enough displaces less frequently used keys, even though it was evicted after each earlier request.
    @Test func repeatedlyRequestedKeyIsAdmitted() {
        let (cache, _) = full(500, uses: 0)
        var popular: UInt32 = 0
        for round in 0..<4 {
            popular = replace(1000, in: cache).handle
            for number in 0..<60 {
                _ = replace(2000 + round * 60 + number, in: cache)
            }
            if cache.isResident(popular) {
                break
            }
        }
        #expect(cache.entries.queue(popular) == 2)
    }

    @Test func capacityAndWindowFollowEntryCount() {
        let (cache, _) = full(2000, uses: 0)
        for _ in 0..<1000 {
            cache.remove(cache.victim(incoming: 0))
        }
        #expect(cache.policy.tinyLFU.capacity == 1001)
        #expect((75...85).contains(cache.window.count))
        for number in 0..<500 {
            cache.insert(key: 3000 + number)
        }
        #expect(cache.policy.tinyLFU.capacity == 1500)
        #expect((115...125).contains(cache.window.count))
    }

    @Test func allEntriesAreAdmittedWithoutSketch() {
        let cache = TestPolicy(.tinyLFU)
        for number in 0..<300 {
            cache.insert(key: number)
        }
        let fills = (0..<270).map { replace(1000 + $0, in: cache).handle }
        #expect(fills.allSatisfy { cache.isResident($0) })
    }

    /// Finding a victim must take bounded time, even if every entry was used recently.
    @Test func victimSearchIsBoundedWhenAllEntriesWereUsed() {
        let (cache, _) = full(5000, uses: 3)
        #expect(cache.victim() != 0)
        let untouched = cache.entries.handles(cache.main).count { cache.entries.frequency($0) == 3 }
        #expect(untouched > 4000)
    }

    @Test(arguments: Seeds.sweep(1...5))
    func windowShareStaysWithinBounds(seed: UInt64) {
        var random = SeededRandom(seed: seed)
        var climber = WindowClimber()
        var shares: Set<Double> = []
        for _ in 0..<500 {
            let ratio = Double.random(in: 0...1, using: &random)
            for _ in 0..<4000 {
                if Double.random(in: 0...1, using: &random) < ratio {
                    climber.hit(entries: 1)
                } else {
                    climber.missed(entries: 1)
                }
            }
            shares.insert(climber.windowFraction)
            #expect(climber.windowFraction >= 0.01, "replay: PEERCACHE_SEED=\(seed)")
            #expect(climber.windowFraction <= 0.8, "replay: PEERCACHE_SEED=\(seed)")
        }
        #expect(shares.count > 20)
    }

    @Test func climberContinuesWhileHitRatioRisesAndReversesWhenItFalls() {
        var climber = WindowClimber()
        func share(afterHits hits: Int) -> Double {
            for _ in 0..<hits {
                climber.hit(entries: 400)
            }
            for _ in hits..<4000 {
                climber.missed(entries: 400)
            }
            return climber.windowFraction
        }
        let start = climber.windowFraction
        let grown = share(afterHits: 2000)
        #expect(abs(grown - start - 0.0625) < 1e-9)
        let more = share(afterHits: 2040)
        #expect(more > grown)
        #expect(more - grown < 0.0625)  // The step size has decayed.
        #expect(share(afterHits: 2000) < more)
        for hits in 2001..<2060 {
            _ = share(afterHits: hits)
        }
        #expect(climber.windowFraction == 0.01)
    }

    /// When the admission window grows, it takes entries from the main queue. These entries must go through the frequency comparison again
    /// before they can be evicted.
    @Test func growingWindowTakesEntriesFromMainQueue() {
        let (cache, handles) = full(1000, uses: 0)
        let start = cache.policy.tinyLFU.climber.windowFraction
        var key = 10_000
        while cache.policy.tinyLFU.climber.windowFraction == start, key < 40_000 {
            for handle in handles.prefix(50) {
                cache.hit(handle)
            }
            _ = replace(key, in: cache)
            key += 1
        }
        for number in 0..<20 {
            _ = replace(50_000 + number, in: cache)
        }
        #expect((140...145).contains(cache.window.count))
        #expect(cache.count == 1000)
    }
}
