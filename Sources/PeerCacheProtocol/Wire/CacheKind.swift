/// The kind of a cache, which decides how its values are replicated, and whether they may be dropped. A cache's preset declares it.
package enum CacheKind: Hashable, Sendable {
    /// A data source can restore the values, so they are evicted first, and dropped if they may be stale.
    case reloadable
    /// The cache has the only copy of the values, so a write waits for a replica, a fault is never reported as a miss, and a full store
    /// refuses new keys.
    case cacheOnly
    /// The values have no other source, but their users expect to lose some, as on a Redis server that evicts. They are replicated like
    /// reloadable values, but evicted after them. Redis databases and rate limiters have this kind. It has no public preset.
    case bestEffort
    /// Every read and write must reach a quorum.
    case strict(QuorumSizes)

    /// The sizes of a strict cache, or `nil` for a primary-backup cache.
    package var quorumSizes: QuorumSizes? {
        guard case .strict(let sizes) = self else { return nil }
        return sizes
    }

    /// Returns how many replicas, including the owner, store a write before it returns.
    package func ackedBy(copies: Int) -> Int {
        switch self {
        case .reloadable, .bestEffort:
            1
        case .cacheOnly:
            min(2, copies)
        case .strict(let sizes):
            sizes.ackedBy
        }
    }
}
