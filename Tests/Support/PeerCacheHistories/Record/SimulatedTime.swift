/// A point in a history, measured from its start.
package struct SimulatedTime: Hashable, Comparable, Sendable, CustomStringConvertible {
    package let sinceStart: Duration

    /// Later than every event. A call that has not returned ends at this time.
    package static let never = SimulatedTime(sinceStart: .seconds(Int32.max))

    package init(sinceStart: Duration) {
        self.sinceStart = sinceStart
    }

    package static func < (left: SimulatedTime, right: SimulatedTime) -> Bool {
        left.sinceStart < right.sinceStart
    }

    package static func + (time: SimulatedTime, duration: Duration) -> SimulatedTime {
        SimulatedTime(sinceStart: time.sinceStart + duration)
    }

    package static func - (later: SimulatedTime, earlier: SimulatedTime) -> Duration {
        later.sinceStart - earlier.sinceStart
    }

    package var description: String { self == .never ? "never" : sinceStart.millisecondsText }
}

extension Duration {
    /// The duration in milliseconds with one decimal, such as "12.5 ms".
    package var millisecondsText: String {
        let tenths = Int(self / .microseconds(100))
        return "\(tenths / 10).\(tenths % 10) ms"
    }
}
