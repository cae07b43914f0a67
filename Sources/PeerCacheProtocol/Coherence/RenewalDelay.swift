package import PeerCacheCore

/// Estimates how much later than usual one reader's renewal has arrived.
///
/// A reader counts its read lease from its request, but the owner has to count from its response. After a long delay, changes would wait
/// for a lease that has already ended, so the owner shortens the lease by that delay. A wrong estimate is safe, because any duration is.
package struct RenewalDelay: Sendable {
    /// Smaller variations do not count as delays.
    private static let tolerance = TimeSpan.milliseconds(50)
    /// A delay that lasts this long becomes the new baseline, because the reader's host may have been suspended.
    private static let baselineLifetime = TimeSpan.seconds(2)

    /// The difference between the two peers' clocks in the last punctual renewal, and when that renewal arrived.
    private var baseline: (offset: TimeSpan, arrivedAt: MonotonicTime)?

    package init() {}

    /// - Parameter sentAt: The time on the reader's clock. It comes from the network, so it can have any value.
    package mutating func measure(sentAt: MonotonicTime, now: MonotonicTime) -> TimeSpan {
        let offset = now - sentAt
        if let baseline, now < baseline.arrivedAt + Self.baselineLifetime {
            let delay = offset - baseline.offset
            if delay > Self.tolerance {
                return min(delay, NearLease.readLeaseMax)
            }
        }
        baseline = (offset, now)
        return .zero
    }
}
