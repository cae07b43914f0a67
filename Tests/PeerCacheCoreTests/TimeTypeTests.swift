import PeerCacheCore
import PeerCacheTestTraits
import Synchronization
import Testing

/// Tests the conversions between the time types, their rounding, and their behaviour at the limits.
@Suite(.parallel) struct TimeTypeTests {
    private static let wall = WallTime(milliseconds: 1_700_000_000_000)

    // MARK: TimeSpan

    @Test func spanConvertsFromAndToDuration() {
        #expect(TimeSpan(.milliseconds(1500)) == .nanoseconds(1_500_000_000))
        #expect(TimeSpan(.milliseconds(-1500)) == .milliseconds(-1500))
        #expect(TimeSpan.microseconds(1500).duration == .microseconds(1500))
        #expect(TimeSpan.milliseconds(1500).seconds == 1.5)
    }

    @Test func spanClampsLongDurations() {
        #expect(TimeSpan(.seconds(Int64.max)) == .max)
        #expect(TimeSpan(.seconds(Int64.min)).nanoseconds == -Int64.max)
        #expect(TimeSpan(TimeSpan.max.duration + .nanoseconds(1)) == .max)
    }

    @Test func spanRoundsToMilliseconds() {
        #expect(TimeSpan.microseconds(1999).milliseconds == 1)
        #expect(TimeSpan.microseconds(-1999).milliseconds == -1)
        #expect(TimeSpan.microseconds(1001).millisecondsRoundedUp == 2)
        #expect(TimeSpan.milliseconds(2).millisecondsRoundedUp == 2)
        #expect(TimeSpan.seconds(-1).millisecondsRoundedUp == 0)
        #expect(TimeSpan.microseconds(1999).roundedDownToMilliseconds == .milliseconds(1))
        #expect(TimeSpan.max.roundedUpToMilliseconds == .max)
    }

    @Test func spanArithmeticSaturates() {
        let lowest = TimeSpan.nanoseconds(.min)
        #expect(TimeSpan.seconds(.max) == .max)
        #expect(TimeSpan.max + .seconds(1) == .max)
        #expect(lowest - .seconds(1) == lowest)
        #expect(TimeSpan.zero - lowest == .max)
        #expect(TimeSpan.max * 2 == .max)
        #expect(TimeSpan.max * -2 == lowest)
    }

    @Test func spanDivisionRoundsTowardsZero() {
        #expect(TimeSpan.nanoseconds(7) / 2 == .nanoseconds(3))
        #expect(TimeSpan.seconds(7) / TimeSpan.seconds(2) == 3)
    }

    // MARK: Instants

    @Test func monotonicTimeSaturates() {
        let now = MonotonicTime(nanoseconds: 5)
        #expect(now + .max == .distantFuture)
        #expect(MonotonicTime.distantFuture + .seconds(1) == .distantFuture)
        #expect(MonotonicTime.distantPast - .seconds(1) == .distantPast)
        #expect(now - MonotonicTime.distantPast == .max)
        #expect(MonotonicTime(milliseconds: .max) == .distantFuture)
    }

    @Test func wallTimeUsesWholeMillisecondsOfSpan() {
        #expect(Self.wall + .microseconds(1999) == Self.wall + .milliseconds(1))
        #expect(Self.wall + .seconds(-1) == Self.wall - .seconds(1))
        #expect(Self.wall - (Self.wall + .seconds(1)) == .seconds(-1))
        #expect(WallTime(milliseconds: 2999).roundedDown(toMultipleOf: .seconds(1)) == WallTime(milliseconds: 2000))
    }

    @Test func wallTimeSaturates() {
        #expect(WallTime.distantPast - .seconds(1) == .distantPast)
        #expect(WallTime.distantFuture + .seconds(1) == .distantFuture)
        #expect(Self.wall + TimeToLive.max == .distantFuture)
        #expect(WallTime.distantFuture - Self.wall == .max)
        #expect(Self.wall - WallTime.distantFuture == .nanoseconds(.min))
    }

    @Test func instantComparesOnlyMonotonicTime() {
        let later = Instant(monotonic: .zero, reading: .max) + .seconds(1)
        #expect(later == Instant(monotonic: MonotonicTime(milliseconds: 1000)))
        #expect(later.reading == .max)
        #expect(later - Instant.zero == .seconds(1))
    }

    // MARK: TimeToLive

    @Test func timeToLiveRoundsAndIsNeverNegative() {
        #expect(TimeToLive(roundingDown: .microseconds(1500)).milliseconds == 1)
        #expect(TimeToLive(roundingUp: .microseconds(1500)).milliseconds == 2)
        #expect(TimeToLive(roundingDown: .seconds(-1)) == .zero)
        #expect(TimeToLive(milliseconds: 500) - .seconds(1) == .zero)
    }

    @Test func timeToLiveCanExceedLongestSpan() {
        let ttl = TimeToLive(milliseconds: 1 << 60)
        #expect((ttl - .milliseconds(1)).milliseconds == ttl.milliseconds - 1)
        #expect(ttl.duration == .milliseconds(Int64(1) << 60))
        #expect(ttl.timeSpan == .max)
    }

    // MARK: Readings and stamps

    @Test func readingHasTimeAboveSixteenBitCounter() {
        #expect(ClockReading(at: WallTime(milliseconds: 3)).rawValue == 0x3_0000)
        #expect(ClockReading(rawValue: 0x3_FFFF).time == WallTime(milliseconds: 3))
        #expect(ClockReading(rawValue: 0x3_FFFF).successor.time == WallTime(milliseconds: 4))
    }

    @Test func shiftedReadingKeepsCounterAndRoundsSpanUp() {
        let reading = ClockReading(rawValue: 0x5_0007)
        #expect(reading.earlier(by: .microseconds(1001)).rawValue == 0x3_0007)
        #expect(reading.later(by: .microseconds(1001)).rawValue == 0x7_0007)
    }

    @Test func readingSaturates() {
        #expect(ClockReading(at: .distantFuture).time == ClockReading.max.time)
        #expect(ClockReading.max.successor == .max)
        #expect(ClockReading.zero.predecessor == .zero)
        #expect(ClockReading(at: Self.wall).earlier(by: .max) == .zero)
        #expect(ClockReading.max.later(by: .max) == .max)
    }

    @Test func stampOriginCarriesIntoClock() {
        let stamp = Stamp(clock: ClockReading(rawValue: 7), origin: .max)
        #expect(stamp.successor == Stamp(clock: ClockReading(rawValue: 8), origin: 0))
        #expect(stamp.successor.predecessor == stamp)
        #expect(Stamp.zero.predecessor == .zero)
    }

    // MARK: Ticks

    @Test func tickSpanRoundsAndClamps() {
        #expect(TickSpan(roundingDown: .milliseconds(127)).ticks == 1)
        #expect(TickSpan(roundingUp: .milliseconds(65)).ticks == 2)
        #expect(TickSpan(roundingUp: .milliseconds(128)).timeSpan == .milliseconds(128))
        #expect(TickSpan(roundingUp: .max).ticks == .max)
        #expect(TickSpan(roundingDown: .seconds(-1)) == .zero)
    }

    @Test func timeLeftUntilTickIsExact() {
        let now = WallTime(milliseconds: 650)
        #expect(Tick(at: now) == Tick(10))
        #expect(Tick(12).timeLeft(at: now) == TimeToLive(milliseconds: 118))
        #expect(Tick(10).timeLeft(at: now) == .zero)
        #expect(Tick(9).timeLeft(at: now) == .zero)
    }

    @Test func ticksCompareAcrossWrapAround() {
        let later = Tick(.max).later(by: TickSpan(ticks: 2))
        #expect(later == Tick(1))
        #expect(later.isAtOrAfter(Tick(.max)))
    }

    @Test func atomicHoldsTime() {
        let deadline = Atomic(MonotonicTime.distantPast)
        let previous = deadline.exchange(.distantFuture, ordering: .relaxed)
        let current = deadline.load(ordering: .relaxed)
        #expect(previous == .distantPast)
        #expect(current == .distantFuture)
    }
}
