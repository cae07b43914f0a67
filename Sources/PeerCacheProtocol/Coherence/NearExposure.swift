package import PeerCacheCore

/// Limits how long a reader that has missed an invalidation can go on using the invalidated near-cache entries.
///
/// Both times are from the moment at which the owner numbered the invalidation. Later confirmations and leases do not count, because they
/// carry that number, so the reader drops the entries before it uses them.
package struct NearExposure: Hashable, Sendable {
    /// When the owner last sent the reader a value or a confirmation. An ordinary entry expires at most `nearFor` later.
    package var confirmedAt: MonotonicTime
    /// When the reader's read lease ends.
    package var leaseEnd: MonotonicTime

    package init(confirmedAt: MonotonicTime = .distantPast, leaseEnd: MonotonicTime = .distantPast) {
        self.confirmedAt = confirmedAt
        self.leaseEnd = leaseEnd
    }
}
