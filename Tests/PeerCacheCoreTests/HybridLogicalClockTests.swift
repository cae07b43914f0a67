import PeerCacheCore
import Testing
import PeerCacheTestTraits

/// Tests that the hybrid logical clock is monotonic and rejects readings that are too far ahead.
@Suite(.parallel) struct HybridLogicalClockTests {
    @Test func readingsIncreaseWhenWallClockStopsOrMovesBackwards() {
        var clock = HybridLogicalClock()
        var before = clock.tick(at: WallTime(milliseconds: 1000))
        for wall: UInt64 in [1000, 1000, 900, 1001, 0] {
            let next = clock.tick(at: WallTime(milliseconds: wall))
            #expect(next > before)
            before = next
        }
    }

    @Test func fullCounterCarriesIntoMilliseconds() {
        var clock = HybridLogicalClock()
        for _ in 0...70_000 {
            _ = clock.tick(at: WallTime(milliseconds: 5))
        }
        #expect(clock.last.time == WallTime(milliseconds: 6))
    }

    @Test func nextReadingExceedsGivenClock() {
        var clock = HybridLogicalClock()
        let remote = ClockReading(at: WallTime(milliseconds: 1400))
        let reading = clock.nextReading(above: remote, at: WallTime(milliseconds: 1000))
        #expect(reading == remote.successor)
    }

    @Test func mergeRejectsReadingsTooFarAhead() {
        var clock = HybridLogicalClock()
        _ = clock.tick(at: WallTime(milliseconds: 1000))
        let before = clock.last
        let tooFar = clock.merge(
            ClockReading(at: WallTime(milliseconds: 11_001)),
            at: WallTime(milliseconds: 1000),
            offsetMax: .seconds(10)
        )
        #expect(!tooFar)
        #expect(clock.last == before)
        let allowed = clock.merge(
            ClockReading(at: WallTime(milliseconds: 11_000)),
            at: WallTime(milliseconds: 1000),
            offsetMax: .seconds(10)
        )
        #expect(allowed)
        #expect(clock.last == ClockReading(at: WallTime(milliseconds: 11_000)))
    }

    @Test func maximumValuesDoNotTrap() {
        var clock = HybridLogicalClock()
        _ = clock.nextReading(above: .max, at: .distantFuture)
        _ = clock.tick(at: .distantFuture)
        #expect(clock.last == .max)
    }
}
