internal import PeerCacheStore

/// The ``PullRequest/skipped`` caches of a request, translated to this peer's cache indices.
package struct SkippedCaches: Sendable {
    /// The ``PullRequest/SkippedCache/positions`` of each cache, by cache index.
    private var positions: [UInt64] = []

    package init() {}

    /// - Parameter index: Returns the local cache with this name. Unknown names are ignored.
    init(of request: PullRequest, index: ([UInt8]) -> CacheIndex?) {
        for skipped in request.skipped {
            guard let cache = index(skipped.name) else { continue }
            while positions.count <= cache.value {
                positions.append(0)
            }
            positions[Int(cache.value)] = skipped.positions
        }
    }

    /// - Parameter position: The position of a slot in the request.
    func contains(_ cache: CacheIndex, at position: Int) -> Bool {
        guard cache.value < positions.count else { return false }
        return positions[Int(cache.value)] & (1 << position) != 0
    }
}
