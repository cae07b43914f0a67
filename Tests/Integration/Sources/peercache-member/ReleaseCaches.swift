import Foundation
import PeerCache

/// A model that the program `peercache-member-next` has moved to another module, and given a new field.
struct Stop: Codable, Sendable {
    var name: String
    #if NEXT_RELEASE
    var platform: Int? = 4
    #endif

    var text: String {
        #if NEXT_RELEASE
        "\(name)/\(platform ?? 0)"
        #else
        name
        #endif
    }
}

/// Caches of ``Stop``, which differ in how they handle a new release. A key has the form `CACHE-N`.
///
/// - `numbered` has no version at first, and version 2 in the next release.
/// - `voted` is like `numbered`, but strict.
/// - `built` follows the executable.
/// - `forgotten` never has a version.
/// - `visits` is cache-only.
///
///       stop KEY ID                answers with the value's text
///       visit KEY NAME ID          sets a value
///       expire KEY ID              invalidates a key
///       expire-tag CACHE ID        invalidates the tag that all loaded values have
///       stop-counts CACHE ID       answers `ok LOADS ENTRIES`
struct ReleaseCaches: Sendable {
    private let peer: CachePeer
    private let caches: [String: Cache<String, Stop>]

    init(_ peer: CachePeer) {
        self.peer = peer
        let database = ProcessInfo.processInfo.environment["PEERCACHE_DATABASE"] ?? ""
        func register(_ name: String, _ options: CacheOptions, version: CacheOptions.Version? = nil) -> Cache<String, Stop> {
            var options = options
            options.version = version
            return peer.cache(name, key: String.self, value: Stop.self, codec: .json, options: options) { key, _ in
                Loaded(Stop(name: try String(contentsOfFile: "\(database)/\(key)", encoding: .utf8)), tags: ["stops"])
            }
        }

        var plain = CacheOptions.reloadable(ttl: .hours(1))
        plain.nearFor = .zero
        var caches = ["forgotten": register("forgotten", plain)]
        #if NEXT_RELEASE
        caches["numbered"] = register("numbered", plain, version: 2)
        caches["voted"] = register("voted", .strict, version: 2)
        #else
        caches["numbered"] = register("numbered", plain)
        caches["voted"] = register("voted", .strict)
        #endif
        caches["built"] = register("built", plain, version: .build)
        caches["visits"] = peer.cache("visits", key: String.self, value: Stop.self, options: .cacheOnly())
        self.caches = caches
    }

    /// Runs a command and returns its answer, or returns nil if the command is not one of those listed above.
    func answer(_ words: [String]) async throws -> String? {
        guard words.count >= 3 else { return nil }
        let key = words[1]
        guard let name = key.split(separator: "-").first, let cache = caches[String(name)] else { return nil }
        switch words[0] {
        case "stop":
            return try await cache.get(key).map { "ok \($0.text)" } ?? "miss"
        case "visit":
            try await cache.set(key, Stop(name: words[2]))
        case "expire":
            await cache.invalidate(key)
        case "expire-tag":
            await cache.invalidate(tagged: "stops")
        case "stop-counts":
            guard let counts = peer.snapshot().caches[key] else { return "miss" }
            return "ok \(counts.loads) \(counts.entries)"
        default:
            return nil
        }
        return "ok"
    }
}
