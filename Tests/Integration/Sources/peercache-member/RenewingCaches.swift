import Foundation
import PeerCache

/// Derived values that are rebuilt in the background. A key has the form `CACHE-N`.
///
/// The cache `refreshed` uses `refreshAt`, and `stale` uses `staleFor`. The value of `CACHE-N` is built from `input.CACHE-N`, which is
/// loaded from the file of that name in $PEERCACHE_DATABASE.
///
///     get KEY ID       for a derived value, answers `ok INPUT BUILD-ID`
///     owner KEY ID     answers with the ID of the key's owner
struct RenewingCaches: Sendable {
    private var caches: [String: Cache<String, String>] = [:]

    init(_ peer: CachePeer) {
        var input = CacheOptions.reloadable(ttl: .seconds(8))
        input.nearFor = .zero
        var refreshed = input
        // An input is reloaded only after a third of its TTL, so the refresh must come later than that.
        refreshed.refreshAt = 0.4
        add("refreshed", options: refreshed, inputOptions: input, to: peer)

        var stale = CacheOptions.reloadable(ttl: .seconds(1))
        stale.nearFor = .zero
        stale.staleFor = .seconds(3600)
        stale.softTimeout = .zero
        add("stale", options: stale, inputOptions: stale, to: peer)
    }

    private mutating func add(_ name: String, options: CacheOptions, inputOptions: CacheOptions, to peer: CachePeer) {
        let database = ProcessInfo.processInfo.environment["PEERCACHE_DATABASE"]
        let inputs = peer.cache("input.\(name)", key: String.self, value: String.self, options: inputOptions) { key in
            try database.map { try String(contentsOfFile: "\($0)/\(key)", encoding: .utf8) }
        }
        var options = options
        options.dependsOn = [inputs]
        let derived = peer.cache(name, key: String.self, value: String.self, options: options) { key in
            try await inputs.get("input.\(key)").map { "\($0) \(UUID())" }
        }
        caches["input.\(name)"] = inputs
        caches[name] = derived
    }

    /// Runs a command and returns its answer, or returns nil if the command is not one of those listed above.
    func answer(_ words: [String]) async throws -> String? {
        guard words.count == 3 else { return nil }
        let key = words[1]
        guard let name = key.split(separator: "-").first, let cache = caches[String(name)] else { return nil }
        switch words[0] {
        case "get":
            return try await cache.get(key).map { "ok \($0)" } ?? "miss"
        case "owner":
            return try await cache.explain(key).owner.map { "ok \($0)" } ?? "miss"
        default:
            return nil
        }
    }
}
