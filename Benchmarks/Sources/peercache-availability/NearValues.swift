import PeerCache

/// Values that one instance has in its near cache but does not own, so that the script can measure how long changes wait for that reader.
///
/// The `.cacheOnly()` values stand for sessions, which use the same read leases. A session store does not tell who owns its keys.
struct NearValues: Sendable {
    enum Kind: String {
        case leased
        case ordinary
    }

    private static let keyCount = 12
    private static let searchedKeys = 0..<1_000
    private static let warmingRounds = 50
    private static let callInterval = Duration.milliseconds(20)

    private let leased: Cache<Int, Int>
    private let ordinary: Cache<Int, Int>

    init(peer: CachePeer) {
        leased = peer.cache("leased-values", key: Int.self, value: Int.self, options: .cacheOnly())
        ordinary = peer.cache("ordinary-values", key: Int.self, value: Int.self, options: .reloadable(ttl: .hours(24)))
    }

    /// Stores keys that other instances own in both caches, reads them for a second, and returns them.
    func warm() async throws -> [Int] {
        let keys = try await keysOwnedElsewhere()
        let values = Dictionary(uniqueKeysWithValues: keys.map { ($0, 0) })
        try await leased.setMany(values)
        try await ordinary.setMany(values)
        for _ in 0..<Self.warmingRounds {
            try await Task.sleep(for: Self.callInterval)
            _ = try await leased.getMany(keys)
            _ = try await ordinary.getMany(keys)
        }
        return keys
    }

    private func keysOwnedElsewhere() async throws -> [Int] {
        var keys: [Int] = []
        for key in Self.searchedKeys {
            let ownsLeased = try await leased.explain(key).isOwnedHere
            let ownsOrdinary = try await ordinary.explain(key).isOwnedHere
            if !ownsLeased, !ownsOrdinary {
                keys.append(key)
            }
            if keys.count == Self.keyCount {
                return keys
            }
        }
        throw ServiceError(description: "Other instances own too few keys.")
    }

    /// Writes the keys one after another, and returns the seconds that each write took.
    func change(_ keys: [Int], of kind: Kind) async throws -> [Double] {
        let cache = kind == .leased ? leased : ordinary
        var durations: [Double] = []
        for (index, key) in keys.enumerated() {
            let start = Timestamp.now
            try await cache.set(key, index + 1)
            durations.append(start.elapsed.inSeconds)
            try await Task.sleep(for: Self.callInterval)
        }
        return durations
    }
}
