// These conversions are for the edges at which a duration becomes a number, such as a call to NIO or a message to the user.
extension Duration {
    @inlinable package static var millisecondsPerSecond: Int64 { 1_000 }

    /// Converts the `attoseconds` of a duration's `components` to milliseconds.
    @inlinable package static var attosecondsPerMillisecond: Int64 { 1_000_000_000_000_000 }

    /// The duration in nanoseconds, clamped to ±`Int64.max`.
    @inlinable package var nanosecondsSaturating: Int64 { TimeSpan(self).nanoseconds }

    /// The duration in milliseconds, rounded up. It is at least zero, and at most the milliseconds of ``TimeSpan/max``.
    @inlinable package var millisecondsRoundedUp: Int64 { TimeSpan(self).millisecondsRoundedUp }
}
