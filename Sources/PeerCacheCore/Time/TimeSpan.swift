/// A duration in nanoseconds, for the library's internal arithmetic. It holds up to 292 years in either direction.
///
/// The public API and the configuration use `Duration`, whose 128-bit arithmetic is too slow for hot paths. Convert a `Duration` once,
/// where it enters. All arithmetic saturates instead of trapping.
@usableFromInline
package struct TimeSpan: Hashable, Comparable, Sendable {
    @usableFromInline package let nanoseconds: Int64

    @inlinable package init(nanoseconds: Int64) {
        self.nanoseconds = nanoseconds
    }

    /// Converts a duration, and clamps it to ±``max``.
    @inlinable package init(_ duration: Duration) {
        let (seconds, attoseconds) = duration.components
        let wholeSeconds = seconds.saturatingProduct(Self.nanosecondsPerSecond)
        let total = wholeSeconds.saturatingSum(attoseconds / Self.attosecondsPerNanosecond)
        nanoseconds = Swift.max(total, -Int64.max)
    }

    @inlinable static var attosecondsPerNanosecond: Int64 { 1_000_000_000 }
    @inlinable static var nanosecondsPerMicrosecond: Int64 { 1_000 }
    @inlinable static var nanosecondsPerMillisecond: Int64 { 1_000_000 }
    @inlinable static var nanosecondsPerSecond: Int64 { 1_000_000_000 }

    @inlinable package static var zero: TimeSpan { TimeSpan(nanoseconds: 0) }
    @inlinable package static var max: TimeSpan { TimeSpan(nanoseconds: .max) }

    @inlinable package static func nanoseconds(_ count: Int64) -> TimeSpan {
        TimeSpan(nanoseconds: count)
    }

    @inlinable package static func microseconds(_ count: Int64) -> TimeSpan {
        TimeSpan(nanoseconds: count.saturatingProduct(nanosecondsPerMicrosecond))
    }

    @inlinable package static func milliseconds(_ count: Int64) -> TimeSpan {
        TimeSpan(nanoseconds: count.saturatingProduct(nanosecondsPerMillisecond))
    }

    @inlinable package static func seconds(_ count: Int64) -> TimeSpan {
        TimeSpan(nanoseconds: count.saturatingProduct(nanosecondsPerSecond))
    }

    // MARK: Conversions

    @inlinable package var duration: Duration { .nanoseconds(nanoseconds) }

    /// The number of whole microseconds, rounded towards zero.
    @inlinable package var microseconds: Int64 { nanoseconds / Self.nanosecondsPerMicrosecond }

    /// The number of whole milliseconds, rounded towards zero.
    @inlinable package var milliseconds: Int64 { nanoseconds / Self.nanosecondsPerMillisecond }

    /// The number of milliseconds, rounded up. It is zero if the span is negative.
    @inlinable package var millisecondsRoundedUp: Int64 {
        guard nanoseconds > 0 else { return 0 }
        return (nanoseconds - 1) / Self.nanosecondsPerMillisecond + 1
    }

    /// The number of seconds, including the fraction.
    @inlinable package var seconds: Double { Double(nanoseconds) / Double(Self.nanosecondsPerSecond) }

    /// The span without its fraction of a second.
    @inlinable package var roundedDownToSeconds: TimeSpan { .seconds(nanoseconds / Self.nanosecondsPerSecond) }

    /// The span without its fraction of a millisecond.
    @inlinable package var roundedDownToMilliseconds: TimeSpan { .milliseconds(milliseconds) }

    /// The shortest span of whole milliseconds that is at least as long as this one, and is not negative.
    @inlinable package var roundedUpToMilliseconds: TimeSpan { .milliseconds(millisecondsRoundedUp) }

    // MARK: Arithmetic

    @inlinable package static func + (left: TimeSpan, right: TimeSpan) -> TimeSpan {
        TimeSpan(nanoseconds: left.nanoseconds.saturatingSum(right.nanoseconds))
    }

    @inlinable package static func - (left: TimeSpan, right: TimeSpan) -> TimeSpan {
        TimeSpan(nanoseconds: left.nanoseconds.saturatingDifference(right.nanoseconds))
    }

    @inlinable package static func += (left: inout TimeSpan, right: TimeSpan) {
        left = left + right
    }

    @inlinable package static func -= (left: inout TimeSpan, right: TimeSpan) {
        left = left - right
    }

    @inlinable package static func * (span: TimeSpan, factor: Int) -> TimeSpan {
        TimeSpan(nanoseconds: span.nanoseconds.saturatingProduct(Int64(factor)))
    }

    /// Divides a span, and rounds towards zero. The divisor must be positive.
    @inlinable package static func / (span: TimeSpan, divisor: Int) -> TimeSpan {
        TimeSpan(nanoseconds: span.nanoseconds / Int64(divisor))
    }

    /// Returns how many whole times `unit` fits into `span`. The unit must be positive.
    @inlinable package static func / (span: TimeSpan, unit: TimeSpan) -> Int {
        Int(clamping: span.nanoseconds / unit.nanoseconds)
    }

    @inlinable package static func == (left: TimeSpan, right: TimeSpan) -> Bool {
        left.nanoseconds == right.nanoseconds
    }

    @inlinable package static func < (left: TimeSpan, right: TimeSpan) -> Bool {
        left.nanoseconds < right.nanoseconds
    }
}
