/// An instant on this process's monotonic clock, for timers and deadlines. It means nothing to other processes.
///
/// All arithmetic saturates, so a very long timeout results in ``distantFuture`` instead of a trap.
@usableFromInline
package struct MonotonicTime: Hashable, Comparable, Sendable {
    /// The nanoseconds since the clock's origin, which is arbitrary.
    @usableFromInline package let nanoseconds: Int64

    @inlinable package init(nanoseconds: Int64) {
        self.nanoseconds = nanoseconds
    }

    @inlinable package init(milliseconds: Int64) {
        nanoseconds = TimeSpan.milliseconds(milliseconds).nanoseconds
    }

    /// The clock's origin. No reading of the system's clock is earlier.
    @inlinable package static var zero: MonotonicTime { MonotonicTime(nanoseconds: 0) }
    @inlinable package static var distantPast: MonotonicTime { MonotonicTime(nanoseconds: .min) }
    /// The latest time. As a deadline, it means that there is none.
    @inlinable package static var distantFuture: MonotonicTime { MonotonicTime(nanoseconds: .max) }

    /// The whole milliseconds since the clock's origin.
    @inlinable package var milliseconds: Int64 { TimeSpan.nanoseconds(nanoseconds).milliseconds }

    /// The time without its fraction of a millisecond.
    @inlinable package var roundedDownToMilliseconds: MonotonicTime { MonotonicTime(milliseconds: milliseconds) }

    @inlinable package static func + (time: MonotonicTime, span: TimeSpan) -> MonotonicTime {
        MonotonicTime(nanoseconds: time.nanoseconds.saturatingSum(span.nanoseconds))
    }

    @inlinable package static func - (time: MonotonicTime, span: TimeSpan) -> MonotonicTime {
        MonotonicTime(nanoseconds: time.nanoseconds.saturatingDifference(span.nanoseconds))
    }

    @inlinable package static func - (end: MonotonicTime, start: MonotonicTime) -> TimeSpan {
        .nanoseconds(end.nanoseconds.saturatingDifference(start.nanoseconds))
    }

    @inlinable package static func += (time: inout MonotonicTime, span: TimeSpan) {
        time = time + span
    }

    @inlinable package static func == (left: MonotonicTime, right: MonotonicTime) -> Bool {
        left.nanoseconds == right.nanoseconds
    }

    @inlinable package static func < (left: MonotonicTime, right: MonotonicTime) -> Bool {
        left.nanoseconds < right.nanoseconds
    }
}
