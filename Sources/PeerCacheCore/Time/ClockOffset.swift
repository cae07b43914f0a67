/// The difference between the ``ClusterTime`` and the monotonic clock, in whole milliseconds.
///
/// It is not a ``TimeSpan``, because a wall clock that is set wrongly can be more than 292 years from the monotonic clock's origin.
@usableFromInline
package struct ClockOffset: Hashable, Comparable, Sendable {
    @usableFromInline let milliseconds: Int64

    @inlinable init(milliseconds: Int64) {
        self.milliseconds = milliseconds
    }

    /// Creates the offset at which the cluster time is `time` when the monotonic clock reads `now`.
    init(of time: WallTime, at now: MonotonicTime) {
        milliseconds = Int64(clamping: time.milliseconds) &- now.milliseconds
    }

    /// Returns the cluster time at a monotonic time.
    @inlinable package func time(at now: MonotonicTime) -> WallTime {
        WallTime(milliseconds: UInt64(clamping: now.milliseconds &+ milliseconds))
    }

    /// Moves the cluster time forwards by the whole milliseconds of a span.
    mutating func advance(by span: TimeSpan) {
        self = ClockOffset(milliseconds: milliseconds &+ span.milliseconds)
    }

    @inlinable package static func == (left: ClockOffset, right: ClockOffset) -> Bool {
        left.milliseconds == right.milliseconds
    }

    @inlinable package static func < (left: ClockOffset, right: ClockOffset) -> Bool {
        left.milliseconds < right.milliseconds
    }
}
