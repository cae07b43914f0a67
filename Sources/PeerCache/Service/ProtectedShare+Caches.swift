internal import PeerCacheEngine

extension ProtectedShare {
    /// Returns the share for a cache of `PeerCacheCoordination`, or `nil` for any other cache.
    ///
    /// The name decides, so a peer also protects the caches that it only hosts, even if an older version has announced them.
    static func forCache(named name: String) -> ProtectedShare? {
        switch name {
        case "peercache.claims":
            return .claims
        case "peercache.singletons":
            return .singletons
        default:
            return name.hasPrefix("peercache.limit.") ? .rateLimits : nil
        }
    }
}
