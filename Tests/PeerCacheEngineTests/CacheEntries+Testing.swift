@testable import PeerCacheEngine

extension CacheEntries {
    /// Stores a value that was found on another replica, and keeps the value's remaining TTL.
    @discardableResult
    func applyReplicated(_ found: FoundValue, as key: HashedKey) -> Bool {
        applyReplicated(found, as: key, ttl: ttl(of: found))
    }
}
