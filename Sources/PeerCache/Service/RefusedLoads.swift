internal import PeerCacheCore

/// Tracks how many loads each cache has refused, so that the peer can warn about them at most once per minute.
struct RefusedLoads {
    private static let warningInterval = TimeSpan.seconds(60)

    /// Each cache's total at the last check, in registration order.
    private var totals: [UInt64] = []
    /// The monotonic time of the last warning.
    private var warnedAt: MonotonicTime?

    /// Records a cache's total. Returns the increase since the last check if a warning is due, and nil otherwise.
    mutating func record(_ total: UInt64, ofCacheAt index: Int, now: MonotonicTime) -> UInt64? {
        if index >= totals.count {
            totals.append(0)
        }
        let previous = exchange(&totals[index], with: total)
        guard total > previous else { return nil }

        if let warnedAt, now - warnedAt < Self.warningInterval {
            return nil
        }
        warnedAt = now
        return total - previous
    }
}
