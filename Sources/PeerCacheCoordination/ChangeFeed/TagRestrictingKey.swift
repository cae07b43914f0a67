package import PeerCache

/// The key type of a cache whose values cannot have every tag. A change feed rejects the rows for the other tags.
package protocol TagRestrictingKey: CacheKey {
    static func canBeTag(_ text: String) -> Bool
}
