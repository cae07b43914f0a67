/// The current time, as passed to a state machine. It has a monotonic time for timers, and a hybrid logical clock reading for records.
///
/// Comparisons and arithmetic use only the monotonic time. They work with `Duration`, like the state machines' configurations.
@usableFromInline
package struct Instant: Hashable, Comparable, Sendable {
    @usableFromInline package var monotonic: MonotonicTime
    @usableFromInline package var reading: ClockReading

    @inlinable package init(monotonic: MonotonicTime, reading: ClockReading = .zero) {
        self.monotonic = monotonic
        self.reading = reading
    }

    package static let zero = Instant(monotonic: .zero)

    /// Adds a duration to the monotonic time, and saturates on overflow. The reading is unchanged.
    @inlinable package static func + (instant: Instant, duration: Duration) -> Instant {
        Instant(monotonic: instant.monotonic + TimeSpan(duration), reading: instant.reading)
    }

    @inlinable package static func - (end: Instant, start: Instant) -> Duration {
        (end.monotonic - start.monotonic).duration
    }

    @inlinable package static func < (left: Instant, right: Instant) -> Bool {
        left.monotonic < right.monotonic
    }

    @inlinable package static func == (left: Instant, right: Instant) -> Bool {
        left.monotonic == right.monotonic
    }

    @inlinable package func hash(into hasher: inout Hasher) {
        hasher.combine(monotonic)
    }
}
