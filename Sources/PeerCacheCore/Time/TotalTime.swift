/// A reading of a counter that sums durations, for metrics.
///
/// The counter wraps around, whereas a ``TimeSpan`` saturates. The difference between two readings is therefore correct after an overflow.
package struct TotalTime: Sendable {
    package let nanoseconds: UInt64

    package init(nanoseconds: UInt64) {
        self.nanoseconds = nanoseconds
    }

    /// The number of seconds, including the fraction.
    package var seconds: Double { Double(nanoseconds) / Double(TimeSpan.nanosecondsPerSecond) }

    /// Returns the time that was added after an earlier reading.
    package func since(_ earlier: TotalTime) -> TotalTime {
        TotalTime(nanoseconds: nanoseconds &- earlier.nanoseconds)
    }
}
