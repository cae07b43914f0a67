import PeerCache

/// A cache whose loads and reads are all recorded, so that the script can count loads and recognize stale values.
struct Items: Sendable {
    /// The script writes the current version of all items to this file, followed by a query's duration in milliseconds.
    private static let databaseFile = "database"
    private static let searchedKeys = 0..<1_000

    private let cache: Cache<Int, Int>

    init(peer: CachePeer) {
        cache = peer.cache("items", key: Int.self, value: Int.self, options: .reloadable(ttl: .hours(24))) { key in
            try await Self.queryVersion(of: key)
        }
    }

    private static func queryVersion(of key: Int) async throws -> Int {
        record("query", "\(key)")
        let fields = try words(inFile: databaseFile)
        guard fields.count == 2, let version = Int(fields[0]), let milliseconds = Int(fields[1]) else {
            throw ServiceError(description: "The database file must contain two numbers.")
        }
        try await Task.sleep(for: .milliseconds(milliseconds))
        return version
    }

    func firstKey(ownedBy peer: CachePeer) async throws -> Int {
        for key in Self.searchedKeys {
            let explanation = try await cache.explain(key)
            if explanation.ownerAddress == peer.address {
                return key
            }
        }
        throw ServiceError(description: "This instance owns no keys.")
    }

    func read(_ keys: [Int], callersPerKey: Int) async throws {
        try await withThrowingDiscardingTaskGroup { group in
            for key in keys {
                for _ in 0..<callersPerKey {
                    group.addTask { try await read(key) }
                }
            }
        }
    }

    func invalidate(_ keys: [Int]) async {
        await withDiscardingTaskGroup { group in
            for key in keys {
                group.addTask { await cache.invalidate(key) }
            }
        }
    }

    private func read(_ key: Int) async throws {
        let start = Timestamp.now
        guard let version = try await cache.get(key) else {
            throw ServiceError(description: "Item \(key) was reported missing.")
        }
        record("item", "\(start.elapsed.inSeconds) \(version)", at: start)
    }
}
