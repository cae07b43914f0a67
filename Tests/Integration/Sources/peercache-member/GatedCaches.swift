import Foundation
import PeerCache

/// The caches `gated0` and `gated1`, whose loads wait until the file $PEERCACHE_DATABASE/KEY exists. A key has the form `CACHE-N`.
///
///     get KEY ID, set KEY VALUE ID
///     owner KEY ID     answers with the ID of the key's owner
///     loads KEY ID     answers with the number of loads of the key that have begun on this member
struct GatedCaches: Sendable {
    private actor Database {
        private let folder = ProcessInfo.processInfo.environment["PEERCACHE_DATABASE"]
        private(set) var queryCounts: [String: Int] = [:]

        func query(_ key: String) async throws -> String? {
            queryCounts[key, default: 0] += 1
            guard let folder else { return nil }
            let path = "\(folder)/\(key)"
            while !FileManager.default.fileExists(atPath: path) {
                try await Task.sleep(for: .milliseconds(10))
            }
            return try String(contentsOfFile: path, encoding: .utf8)
        }
    }

    private let database = Database()
    private var caches: [String: Cache<String, String>] = [:]

    init(_ peer: CachePeer) {
        var options = CacheOptions.reloadable(ttl: .hours(1))
        options.nearFor = .zero
        options.loadTimeout = .seconds(30)
        for name in ["gated0", "gated1"] {
            caches[name] = peer.cache(name, key: String.self, value: String.self, options: options) { [database] key in
                try await database.query(key)
            }
        }
    }

    /// Runs a command and returns its answer, or returns nil if the command is not one of those listed above.
    func answer(_ words: [String]) async throws -> String? {
        guard words.count >= 3 else { return nil }
        let key = words[1]
        guard let name = key.split(separator: "-").first, let cache = caches[String(name)] else { return nil }
        switch words[0] {
        case "get":
            return try await cache.get(key).map { "ok \($0)" } ?? "miss"
        case "set":
            try await cache.set(key, words[2])
            return "ok"
        case "owner":
            return try await cache.explain(key).owner.map { "ok \($0)" } ?? "miss"
        case "loads":
            let counts = await database.queryCounts
            return "ok \(counts[key] ?? 0)"
        default:
            return nil
        }
    }
}
