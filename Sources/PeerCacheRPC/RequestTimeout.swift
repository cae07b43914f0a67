/// The timeout of a single request. If the call has a deadline, the remaining time is computed when the request is sent.
package struct RequestTimeout: Sendable {
    /// The minimum timeout. Without it, a write sent just before the deadline could time out immediately, with an unknown outcome.
    private static let minimumNanoseconds: Int64 = 250_000_000

    /// The timeout in nanoseconds, unless the deadline comes first.
    package let nanoseconds: Int64
    /// The deadline of the call, in monotonic nanoseconds.
    package private(set) var deadline = Int64.max
    /// The monotonic time at which the request fails early if nothing at all has arrived from the other peer.
    package var silenceDeadline: Int64?

    package init(_ duration: Duration) {
        // Clamp to half of the range, so that adding the timeout to a clock reading cannot overflow.
        nanoseconds = min(duration.nanosecondsSaturating, .max / 2)
    }

    package init(_ deadline: Deadline) {
        nanoseconds = deadline.requestTimeout
        self.deadline = deadline.nanoseconds
    }

    /// Returns the timeout in nanoseconds for a request that is sent at `now`, which is a monotonic time.
    package func timeout(at now: Int64) -> Int64 {
        min(nanoseconds, max(deadline &- now, Self.minimumNanoseconds))
    }

    /// Returns how long to wait if nothing at all arrives from the other peer, in nanoseconds.
    func silenceLimit(at now: Int64) -> Int64? {
        guard let silenceDeadline else { return nil }
        return max(silenceDeadline &- now, Self.minimumNanoseconds)
    }

    /// Converts a timeout to the unit of the wire format, rounding up.
    package static func milliseconds(of nanoseconds: Int64) -> UInt32 {
        UInt32(clamping: (nanoseconds + 999_999) / 1_000_000)
    }
}
