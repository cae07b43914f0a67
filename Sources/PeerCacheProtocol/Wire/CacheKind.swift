/// The three kinds of cache. The raw values are used in announcements.
package enum CacheKind: UInt32, Sendable {
    /// A data source can restore the values, so they are evicted first, and dropped if they may be stale.
    case reloadable = 1
    /// The cache has the only copy of the values, so they are evicted last, and handed off first.
    case cacheOnly = 2
    /// Every read and write must reach a quorum.
    case strict = 3
}
