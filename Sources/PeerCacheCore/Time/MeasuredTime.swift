/// A duration that comes from statistics, such as a mean or a quantile. The metrics and the admin pages use it.
///
/// It wraps a `Double`, because another peer can report any number, and converting NaN or a huge value to a `Duration` would trap.
package struct MeasuredTime: Equatable, Sendable {
    private static let nanosecondsPerMicrosecond = 1e3
    private static let nanosecondsPerMillisecond = 1e6
    private static let nanosecondsPerSecond = 1e9

    package let nanoseconds: Double

    package init(nanoseconds: Double) {
        self.nanoseconds = nanoseconds
    }

    package init(milliseconds: Double) {
        nanoseconds = milliseconds * Self.nanosecondsPerMillisecond
    }

    package init(seconds: Double) {
        nanoseconds = seconds * Self.nanosecondsPerSecond
    }

    package init(_ span: TimeSpan) {
        nanoseconds = Double(span.nanoseconds)
    }

    package var microseconds: Double { nanoseconds / Self.nanosecondsPerMicrosecond }
    package var milliseconds: Double { nanoseconds / Self.nanosecondsPerMillisecond }
    package var seconds: Double { nanoseconds / Self.nanosecondsPerSecond }
}
