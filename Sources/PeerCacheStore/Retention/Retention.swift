/// What a full store may do with a cache's values (`storage.md, "Reserved memory"`).
///
/// A value is *reserved* if no other cache can evict it. ``Admission`` bounds the reserved values, so there is always something to evict.
package enum Retention: Sendable {
    /// The values are evicted first, unless the evictable ones take more memory than they do.
    case reloadable
    /// The values compete with those of other caches. This is the default.
    case evictable
    /// The values are reserved, and only the cache's own new values evict them. The cache must have a quota.
    case selfEvicting
    /// The values are reserved and never evicted. A value that does not fit is refused.
    case kept
    /// The values are kept, and may take room that other caches must leave. This is for logins and claims.
    case preferred
    /// Written values are kept, and loaded ones are evictable.
    case keptUnlessLoaded

    /// Whether a value is never evicted.
    func keeps(isLoaded: Bool) -> Bool {
        switch self {
        case .reloadable, .evictable, .selfEvicting:
            false
        case .kept, .preferred:
            true
        case .keptUnlessLoaded:
            !isLoaded
        }
    }

    func keeps(_ entry: EntryRef) -> Bool {
        keeps(isLoaded: entry.isLoaded) && entry.isValue
    }

    func keeps(_ request: WriteRequest) -> Bool {
        keeps(isLoaded: request.isLoaded) && request.kind != nil
    }

    func reserves(_ entry: EntryRef) -> Bool {
        self == .selfEvicting ? entry.isValue : keeps(entry)
    }
}

extension EntryRef {
    fileprivate var isValue: Bool { !state.isTombstone && !isAbsence }
}
