package import PeerCacheCore

/// Limits how long a reader that has missed an invalidation can go on using the invalidated near-cache entries.
///
/// Both times are from the moment at which the owner numbered the invalidation. Later confirmations and leases do not count, because they
/// carry that number, so the reader drops the entries before it uses them.
package struct NearExposure: Hashable, Sendable {
    /// When the owner last sent the reader a value or a confirmation. An ordinary entry expires at most `nearFor` later.
    package var confirmedAt = MonotonicTime.distantPast
    /// When the reader's read lease ends.
    package var leaseEnd = MonotonicTime.distantPast

    /// An exposure as another peer receives it. The time in transit only makes it last longer there.
    package struct Relative: Hashable, Sendable {
        package var confirmedAgo: TimeSpan
        package var leaseLeft: TimeSpan
    }

    package init() {}

    package init(_ relative: Relative, now: MonotonicTime) {
        confirmedAt = now - relative.confirmedAgo
        if relative.leaseLeft > .zero {
            leaseEnd = now + min(relative.leaseLeft, NearLease.readLeaseMax)
        }
    }

    package func relative(to now: MonotonicTime) -> Relative {
        Relative(confirmedAgo: max(.zero, now - confirmedAt), leaseLeft: max(.zero, leaseEnd - now))
    }

    /// Returns an exposure that lasts as long as either of the two.
    package func union(_ other: NearExposure) -> NearExposure {
        var result = self
        result.confirmedAt = max(confirmedAt, other.confirmedAt)
        result.leaseEnd = max(leaseEnd, other.leaseEnd)
        return result
    }
}
