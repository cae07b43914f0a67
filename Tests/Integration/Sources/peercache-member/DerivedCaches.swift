import Foundation
import PeerCache

/// Two levels of derived values, for the upgrade tests and the fault-injection test. A page is built from a fragment, which is built from
/// an item. An item is loaded from the file $PEERCACHE_DATABASE/KEY.
///
///     get page… ID
///     invalidate page… ID     invalidates only the item, and answers `indeterminate` if any removal is still unconfirmed
///     invalidate-all page ID  does the same for all items
struct DerivedCaches: Sendable {
    private let peer: CachePeer
    private let items: Cache<String, String>
    private let pages: Cache<String, String>

    init(_ peer: CachePeer) {
        let database = ProcessInfo.processInfo.environment["PEERCACHE_DATABASE"]
        // The values outlive any test, so a missed invalidation stays visible.
        var options = CacheOptions.reloadable(ttl: .hours(24))
        let items = peer.cache("items", key: String.self, value: String.self, options: options) { key in
            try database.map { try String(contentsOfFile: "\($0)/\(key)", encoding: .utf8) }
        }
        options.dependsOn = [items]
        let fragments = peer.cache("fragments", key: String.self, value: String.self, options: options) { key in
            try await items.get(key)
        }
        options.dependsOn = [fragments]
        pages = peer.cache("pages", key: String.self, value: String.self, options: options) { key in
            let fragment = try await fragments.get(key)
            try await Task.sleep(for: .milliseconds(20))  // Gives invalidations time to race with the build.
            return fragment
        }
        self.peer = peer
        self.items = items
    }

    /// Runs a command and returns its answer, or returns nil if the command is not one of those listed above.
    func answer(_ words: [String]) async throws -> String? {
        guard words.count == 3, words[1].hasPrefix("page") else { return nil }
        switch words[0] {
        case "get":
            return try await pages.get(words[1]).map { "ok \($0)" } ?? "miss"
        case "invalidate":
            await items.invalidate(words[1])
            return peer.snapshot().invalidationsWaiting == 0 ? "ok" : "indeterminate"
        case "invalidate-all":
            await items.invalidateAll()
            return peer.snapshot().invalidationsWaiting == 0 ? "ok" : "indeterminate"
        default:
            return nil
        }
    }
}
