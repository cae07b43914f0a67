import PeerCache
import PeerCacheTesting
import Testing
import PeerCacheTestTraits

/// Checks the released API of `HashRing`, `ManualClock` and `SeededRandom`.
@Suite(.parallel) struct ReleasedToolsTests {
    /// Applications place their own data with the ring, so its results must never change.
    @Test func hashRingPlacementIsUnchanged() {
        var ring = HashRing()
        for number in 1...5 {
            ring.add("node-\(number)")
        }
        ring.add("node-5", weight: 3)
        ring.add("gone")
        ring.remove("gone")
        #expect(ring.nodes == (1...5).map { "node-\($0)" })
        #expect((0..<12).compactMap { ring.node(forKey: $0) }.compactMap(\.last) == Array("523535513421"))
        #expect(["a", "b", "c", "d"].map { ring.node(forKey: $0) } == ["node-5", "node-3", "node-5", "node-5"])
        #expect(ring.nodes(forKey: "a", count: 3) == ["node-5", "node-1", "node-2"])
        #expect(HashRing(virtualNodes: 10).node(forKey: "a") == nil)
    }

    @Test func manualClockMovesOnlyWhenAdvancedOrSet() {
        let clock = ManualClock()
        #expect(clock.nanoseconds == 0)
        #expect(clock.wallMilliseconds == 1_700_000_000_000)
        clock.advance(by: .milliseconds(1500))
        #expect(clock.nanoseconds == 1_500_000_000)
        #expect(clock.wallMilliseconds == 1_700_000_001_500)
        clock.setWallClock(milliseconds: 5)
        #expect(clock.nanoseconds == 1_500_000_000)
        #expect(clock.wallMilliseconds == 5)
        #expect(ManualClock(wallMilliseconds: 7).wallMilliseconds == 7)
    }

    @Test func seededRandomSequenceIsUnchanged() {
        var random = SeededRandom(seed: 0)
        #expect(random.next() == 0xE220_A839_7B1D_CDAF)
        var generator: any RandomNumberGenerator = SeededRandom(seed: 17)
        #expect([0, 1, 2, 3].shuffled(using: &generator).count == 4)
    }
}
