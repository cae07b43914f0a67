internal import PeerCacheAdmin
internal import PeerCacheEngine

extension ProtectedShare {
    /// Returns the share for a cache of `PeerCacheCoordination`, or `nil` for any other cache.
    ///
    /// The name decides, so a peer also protects the caches that it only hosts.
    static func forCache(named name: String) -> ProtectedShare? {
        switch name {
        case LibraryCaches.claims:
            return .claims
        case LibraryCaches.singletons:
            return .singletons
        default:
            return name.hasPrefix(LibraryCaches.limiterPrefix) ? .rateLimits : nil
        }
    }
}
