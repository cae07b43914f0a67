import PeerCache
import PeerCacheCoordination

/// Caches for a partitioned table that has a column of each usual type, and names that need quoting.
///
/// Each column has one cache that the feed invalidates by key, and one that it invalidates by tag. Both look up a row's price by the
/// column, so the script chooses how a key or tag is spelled.
struct Samples: Sendable {
    private static let columns = ["uuid", "enum", "domain", "citext", "caseless", "char", "numeric", "timestamp"]
    private static let schema = "Other schema"
    private static let table = #"it's "odd" \"#
    private static let quotedTable = #""Other schema"."it's ""odd"" \""#
    private static let tagPrefix = #"'\:"#

    static var rules: [ChangeFeed.Rule] {
        columns.flatMap { column -> [ChangeFeed.Rule] in
            [
                .key(schema: schema, table: table, column: column, cache: "\(column) keys"),
                .tag(schema: schema, table: table, column: column, prefix: tagPrefix, cache: "\(column) tags"),
            ]
        } + [.all(schema: schema, table: table, cache: "uuid all")]
    }

    let caches: [String: Cache<String, String>]

    init(peer: CachePeer, database: Database) {
        var options = CacheOptions.reloadable(ttl: Catalog.lifetime)
        options.nearFor = .zero
        var caches: [String: Cache<String, String>] = [:]
        let kinds = Self.columns.flatMap { column in [(column, "keys"), (column, "tags")] }
        for (column, kind) in kinds + [("uuid", "all")] {
            let name = "\(column) \(kind)"
            caches[name] = peer.cache(name, key: String.self, value: String.self, codec: .utf8, options: options) { key, _ in
                let price = try await database.value("SELECT price FROM \(Self.quotedTable) WHERE \"\(column)\" = '\(key)'")
                return Loaded(price ?? "not found", tags: [Self.tagPrefix + key])
            }
        }
        self.caches = caches
    }
}
