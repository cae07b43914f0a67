internal import PeerCacheEngine

/// Tracks how many loads each cache has refused, so that the peer can warn about them at most once per minute.
struct RefusedLoads {
    /// Each cache's total at the last check, by name.
    private var totals: [String: UInt64] = [:]
    private let warningLog = LogThrottle<SingleTopic>(interval: .seconds(60))

    /// Records a cache's total. Returns the increase since the last check if a warning is due, and nil otherwise.
    mutating func record(_ total: UInt64, of cache: String) -> UInt64? {
        let previous = totals.updateValue(total, forKey: cache) ?? 0
        guard total > previous else { return nil }

        guard warningLog.admits() else { return nil }
        return total - previous
    }
}
