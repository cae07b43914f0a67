import PeerCache

/// A value whose format changes in a deploy. Only a member of the released revision can decode `retired`.
enum ChangingValue: String, Codable, Sendable {
    case loaded
    #if RELEASED
    case retired
    #endif
}

/// Caches of ``ChangingValue``. A key has the form `CACHE-N`. `reloaded` and the strict cache `quorum` have a loader, and `kept` has none.
///
///     get KEY ID, set KEY VALUE ID, remove KEY ID
///     owner KEY ID     answers with the ID of the key's owner
///     loss KEY ID      answers with the reason that `explain` gives for a missing value
struct DecodingCaches: Sendable {
    private let caches: [String: Cache<String, ChangingValue>]

    init(_ peer: CachePeer) {
        var cacheOnly = CacheOptions.cacheOnly()
        cacheOnly.nearFor = .zero
        var reloadable = CacheOptions.reloadable(ttl: .hours(1))
        reloadable.nearFor = .zero
        let load: @Sendable (String) async throws -> ChangingValue? = { _ in ChangingValue.loaded }
        let kept = peer.cache("kept", key: String.self, value: ChangingValue.self, options: cacheOnly)
        let reloaded = peer.cache("reloaded", key: String.self, value: ChangingValue.self, options: reloadable, loader: load)
        let quorum = peer.cache("quorum", key: String.self, value: ChangingValue.self, options: .strict, loader: load)
        caches = ["kept": kept, "reloaded": reloaded, "quorum": quorum]
    }

    /// Runs a command and returns its answer, or returns nil if the command is not one of those listed above.
    func answer(_ words: [String]) async throws -> String? {
        guard words.count >= 3 else { return nil }
        let key = words[1]
        guard let name = key.split(separator: "-").first, let cache = caches[String(name)] else { return nil }
        switch words[0] {
        case "get":
            return try await cache.get(key).map { "ok \($0.rawValue)" } ?? "miss"
        case "set":
            guard let value = ChangingValue(rawValue: words[2]) else {
                return "failed unknownValue"
            }
            try await cache.set(key, value)
        case "remove":
            try await cache.remove(key)
        case "owner":
            return try await cache.explain(key).owner.map { "ok \($0)" } ?? "miss"
        case "loss":
            guard let loss = try await cache.explain(key).lastEvent?.loss else { return "miss" }
            return "ok \(loss)"
        default:
            return nil
        }
        return "ok"
    }
}
