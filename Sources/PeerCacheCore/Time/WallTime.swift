/// An instant in whole milliseconds since 1970, either on the host's wall clock or in the ``ClusterTime``.
///
/// All arithmetic saturates. Only the whole milliseconds of a ``TimeSpan`` are added or subtracted.
@usableFromInline
package struct WallTime: Hashable, Comparable, Sendable {
    @usableFromInline package let milliseconds: UInt64

    @inlinable package init(milliseconds: UInt64) {
        self.milliseconds = milliseconds
    }

    /// The start of 1970.
    @inlinable package static var distantPast: WallTime { WallTime(milliseconds: 0) }
    /// The latest time. As a limit, it means that there is none.
    @inlinable package static var distantFuture: WallTime { WallTime(milliseconds: .max) }

    /// Rounds the time down to a multiple of `unit` since 1970. The unit must be at least one millisecond.
    @inlinable package func roundedDown(toMultipleOf unit: TimeSpan) -> WallTime {
        WallTime(milliseconds: milliseconds - milliseconds % unit.milliseconds.magnitude)
    }

    @inlinable package static func + (time: WallTime, span: TimeSpan) -> WallTime {
        WallTime(milliseconds: time.milliseconds.saturatingSum(signed: span.milliseconds))
    }

    @inlinable package static func + (time: WallTime, ttl: TimeToLive) -> WallTime {
        WallTime(milliseconds: time.milliseconds.saturatingSum(ttl.milliseconds))
    }

    @inlinable package static func - (time: WallTime, span: TimeSpan) -> WallTime {
        WallTime(milliseconds: time.milliseconds.saturatingSum(signed: -span.milliseconds))
    }

    @inlinable package static func - (end: WallTime, start: WallTime) -> TimeSpan {
        if end < start {
            return .milliseconds(-Int64(clamping: start.milliseconds - end.milliseconds))
        }
        return .milliseconds(Int64(clamping: end.milliseconds - start.milliseconds))
    }

    @inlinable package static func += (time: inout WallTime, span: TimeSpan) {
        time = time + span
    }

    @inlinable package static func == (left: WallTime, right: WallTime) -> Bool {
        left.milliseconds == right.milliseconds
    }

    @inlinable package static func < (left: WallTime, right: WallTime) -> Bool {
        left.milliseconds < right.milliseconds
    }
}
