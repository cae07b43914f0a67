@testable import PeerCacheEngine

extension UntypedCache {
    /// Stores a value from another replica with the TTL that it has left.
    @discardableResult
    func applyReplicated(_ found: FoundValue, as key: HashedKey) -> Bool { applyReplicated(found, as: key, ttl: ttl(of: found)) }
}
