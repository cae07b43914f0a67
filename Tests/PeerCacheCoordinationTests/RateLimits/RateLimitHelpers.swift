import PeerCacheEngine
import Testing

@testable import PeerCache
@testable import PeerCacheCoordination

func logins(_ peer: CachePeer, limit: Int = 5, per period: Duration = .minutes(1)) -> RateLimiter<String> {
    peer.rateLimiter("logins", key: String.self, limit: limit, per: period)
}

/// Returns a key whose count is stored at `owner`.
func key(ownedBy owner: CachePeer) throws -> String {
    let cache = try #require(owner.engine.caches["peercache.limit.logins"])
    let key = (0..<1000).lazy.map { "client \($0)" }.first { key in
        owner.owns(key.withKeyBytes { cache.descriptor.secret.hash($0) }.keyBytes, of: cache.name)
    }
    return try #require(key)
}

extension RateLimiter {
    /// Makes `count` requests one after another, and returns how many were allowed.
    func allowed(_ key: Key, of count: Int) async -> Int {
        var allowed = 0
        for _ in 0..<count where await take(key).isAllowed {
            allowed += 1
        }
        return allowed
    }
}

/// Waits until no instance relies on a denial that it has remembered.
func outlastRememberedDenials() async throws {
    try await ClusterClock.sleep(for: .milliseconds(101))
}
