internal import PeerCacheEngine

extension ChangeFeed {
    /// What a change of one table invalidates. Spell names as the database stores them, without quotes.
    ///
    /// An update invalidates both the old and the new value of the column. A NULL invalidates nothing.
    public struct Rule: Sendable {
        let target: FeedBatch.Target
        var schema: String?
        let table: String
        /// The column with the key or tag. It is nil if the rule clears the cache.
        var column: String?
        var prefix = ""
        /// The schema of the feed's own tables, if the database has schemas.
        var feedSchema: String?

        /// Invalidates the key that a column holds.
        public static func key(schema: String? = nil, table: String, column: String, cache: String) -> Rule {
            Rule(target: FeedBatch.Target(cache: cache, kind: .key), schema: schema, table: table, column: column)
        }

        /// Invalidates the tag that consists of `prefix` and a column's value.
        public static func tag(schema: String? = nil, table: String, column: String, prefix: String = "", cache: String) -> Rule {
            Rule(target: FeedBatch.Target(cache: cache, kind: .tag), schema: schema, table: table, column: column, prefix: prefix)
        }

        /// Clears the cache.
        public static func all(schema: String? = nil, table: String, cache: String) -> Rule {
            Rule(target: FeedBatch.Target(cache: cache, kind: .all), schema: schema, table: table)
        }

        /// The name of the rule's objects in the database. It depends on every field, so a changed rule finds no trigger until it has been
        /// migrated. The formula must never change, because databases keep these names.
        var name: String {
            let hash = publicHash(fields.map { $0 ?? "" }.joined(separator: "\0"))
            return "peercache_\(target.kind.rawValue)_\(String(hash, radix: 16))"
        }

        /// Identifies the rule in messages.
        var summary: String {
            let source = [schema, table, column].compactMap(\.self).joined(separator: ".")
            return "\(source) for cache \(target.cache)"
        }

        var fields: [String?] { [feedSchema, schema, table, column, prefix, target.cache] }

        var problem: String? {
            if [feedSchema, schema, table, column, target.cache].contains("") {
                return "the rule \(summary) has an empty name; name its schema, table, column and cache"
            }
            if fields.contains(where: { $0?.utf8.contains(0) == true }) {
                return "the rule \(summary.debugDescription) contains a NUL character; remove it"
            }
            return nil
        }
    }
}
