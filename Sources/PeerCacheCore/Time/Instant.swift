/// The current time, as passed to a state machine. It has a monotonic time for timers, and a hybrid logical clock reading for records.
@usableFromInline
package struct Instant: Hashable, Comparable, Sendable {
    /// The monotonic time since an arbitrary origin.
    @usableFromInline package var nanoseconds: Int64
    /// The reading of the hybrid logical clock (see ``Stamp/clock``).
    @usableFromInline package var hlc: UInt64

    @inlinable package init(nanoseconds: Int64, hlc: UInt64 = 0) {
        self.nanoseconds = nanoseconds
        self.hlc = hlc
    }

    /// The time of the ``hlc`` reading, in milliseconds since 1970.
    @inlinable package var clusterMilliseconds: UInt64 { HybridLogicalClock.milliseconds(of: hlc) }

    package static let zero = Instant(nanoseconds: 0)

    /// Adds a duration to the monotonic time, and saturates on overflow. The `hlc` reading is unchanged.
    @inlinable package static func + (instant: Instant, duration: Duration) -> Instant {
        let (sum, overflow) = instant.nanoseconds.addingReportingOverflow(duration.nanosecondsSaturating)
        return Instant(nanoseconds: overflow ? .max : sum, hlc: instant.hlc)
    }

    @inlinable package static func - (left: Instant, right: Instant) -> Duration {
        let (difference, overflow) = left.nanoseconds.subtractingReportingOverflow(right.nanoseconds)
        return .nanoseconds(overflow ? .max : difference)
    }

    @inlinable package static func < (left: Instant, right: Instant) -> Bool {
        left.nanoseconds < right.nanoseconds
    }

    @inlinable package static func == (left: Instant, right: Instant) -> Bool {
        left.nanoseconds == right.nanoseconds
    }

    @inlinable package func hash(into hasher: inout Hasher) {
        hasher.combine(nanoseconds)
    }
}

extension Duration {
    /// The duration in nanoseconds, clamped to ±`Int64.max`.
    @inlinable package var nanosecondsSaturating: Int64 {
        let (seconds, attoseconds) = components
        let (scaled, overflow) = seconds.multipliedReportingOverflow(by: 1_000_000_000)
        if overflow {
            return seconds < 0 ? -.max : .max
        }
        let (sum, overflowed) = scaled.addingReportingOverflow(attoseconds / 1_000_000_000)
        return overflowed ? (seconds < 0 ? -.max : .max) : sum
    }

    /// The duration in milliseconds, rounded up and clamped to `0...Int64.max`.
    @inlinable package var millisecondsRoundedUp: Int64 {
        let nanoseconds = max(0, nanosecondsSaturating)
        return nanoseconds / 1_000_000 + (nanoseconds % 1_000_000 == 0 ? 0 : 1)
    }
}
