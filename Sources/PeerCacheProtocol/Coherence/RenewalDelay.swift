package import PeerCacheCore

/// Estimates how much later than usual one reader's renewal has arrived.
///
/// A reader counts its read lease from its request, but the owner has to count from its response. After a long delay, changes would wait
/// for a lease that has already ended, so the owner shortens the lease by that delay. A wrong estimate is safe, because any duration is.
package struct RenewalDelay: Sendable {
    /// Smaller variations do not count as delays.
    private static let toleranceMilliseconds: Int64 = 50
    /// A delay that lasts this long becomes the new baseline, because the reader's host may have been suspended.
    private static let baselineLifetime = TimeSpan.seconds(2)

    /// The difference between the two peers' clocks in the last punctual renewal, and when that renewal arrived.
    private var baseline: (offset: Int64, arrivedAt: MonotonicTime)?

    package init() {}

    /// - Parameter sentAt: The reader's monotonic time in milliseconds. It comes from the network, so it can have any value.
    package mutating func measure(sentAt: Int64, now: MonotonicTime) -> TimeSpan {
        let offset = (now - MonotonicTime.zero).milliseconds &- sentAt
        if let baseline, now < baseline.arrivedAt + Self.baselineLifetime {
            let delay = offset &- baseline.offset
            if delay > Self.toleranceMilliseconds {
                return .milliseconds(min(delay, NearLease.readLeaseMax.milliseconds))
            }
        }
        baseline = (offset, now)
        return .zero
    }
}
