/// How long a value remains valid, in whole milliseconds. It is never negative.
///
/// A user or another peer may choose a time to live that is longer than a ``TimeSpan`` can hold. This type keeps such a value unchanged.
@usableFromInline
package struct TimeToLive: Hashable, Comparable, Sendable {
    @usableFromInline package let milliseconds: UInt64

    @inlinable package init(milliseconds: UInt64) {
        self.milliseconds = milliseconds
    }

    /// Drops the span's fraction of a millisecond. A negative span becomes zero.
    @inlinable package init(roundingDown span: TimeSpan) {
        milliseconds = UInt64(clamping: span.milliseconds)
    }

    /// Rounds the span up to whole milliseconds. A negative span becomes zero.
    @inlinable package init(roundingUp span: TimeSpan) {
        milliseconds = UInt64(clamping: span.millisecondsRoundedUp)
    }

    /// Creates the time to live that lasts from `start` until `end`. It is zero if `end` is not later than `start`.
    @inlinable package init(from start: WallTime, until end: WallTime) {
        milliseconds = end.milliseconds.saturatingDifference(start.milliseconds)
    }

    @inlinable package static var zero: TimeToLive { TimeToLive(milliseconds: 0) }
    @inlinable package static var max: TimeToLive { TimeToLive(milliseconds: .max) }

    /// The time to live, capped at `Int64.max` milliseconds.
    @inlinable package var duration: Duration { .milliseconds(Int64(clamping: milliseconds)) }

    /// The time to live, capped at ``TimeSpan/max``.
    @inlinable package var timeSpan: TimeSpan { .milliseconds(Int64(clamping: milliseconds)) }

    /// Adds two times to live, and saturates on overflow.
    @inlinable package static func + (left: TimeToLive, right: TimeToLive) -> TimeToLive {
        TimeToLive(milliseconds: left.milliseconds.saturatingSum(right.milliseconds))
    }

    /// Returns what is left after the whole milliseconds of `elapsed` have passed, which is zero if the time to live has ended.
    @inlinable package static func - (ttl: TimeToLive, elapsed: TimeSpan) -> TimeToLive {
        TimeToLive(milliseconds: ttl.milliseconds.saturatingSum(signed: -elapsed.milliseconds))
    }

    @inlinable package static func == (left: TimeToLive, right: TimeToLive) -> Bool {
        left.milliseconds == right.milliseconds
    }

    @inlinable package static func < (left: TimeToLive, right: TimeToLive) -> Bool {
        left.milliseconds < right.milliseconds
    }
}
