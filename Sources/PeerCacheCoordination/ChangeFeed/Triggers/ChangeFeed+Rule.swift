internal import PeerCacheEngine

extension ChangeFeed {
    /// What a change of one table invalidates. Spell names as the database stores them, without quotes.
    ///
    /// An update invalidates both the old and the new value of the column. A NULL invalidates nothing. In PostgreSQL, neither
    /// does an update that leaves the row as it was.
    public struct Rule: Sendable {
        let target: FeedBatch.Target
        var schema: String?
        let table: String
        /// The column with the key or tag. It is nil if the rule clears the cache.
        var column: String?
        var prefix = ""
        /// The sorted columns that an update must change, besides ``column``. It is nil if all columns matter.
        var watchedColumns: [String]?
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

        /// Returns a rule that ignores an update unless it changes one of these columns, or the column with the key or tag.
        ///
        /// Name every column that the cached values depend on. The result has its own triggers, so run the reversal of the rule that it
        /// replaces.
        public func watching(_ columns: [String]) -> Rule {
            var rule = self
            rule.watchedColumns = Set((watchedColumns ?? []) + columns).sorted()
            return rule
        }

        /// All columns that the rule names.
        var columns: [String] { [column].compactMap(\.self) + (watchedColumns ?? []) }

        /// The name of the rule's objects in the database. It depends on every field, so a changed rule finds no trigger until it has been
        /// migrated. The formula must never change, because databases keep these names.
        var name: String {
            let hash = publicHash(fields.map { $0 ?? "" }.joined(separator: "\0"))
            return "peercache_\(target.kind.rawValue)_\(String(hash, radix: 16))"
        }

        /// Identifies the rule in messages.
        var summary: String {
            let source = [schema, table, column].compactMap(\.self).joined(separator: ".")
            let watched = watchedColumns.map { " (watching \($0.joined(separator: ", ")))" } ?? ""
            return "\(source)\(watched) for cache \(target.cache)"
        }

        var fields: [String?] { [feedSchema, schema, table, column, prefix, target.cache] + (watchedColumns ?? []) }

        var problem: String? {
            if [feedSchema, schema, table, target.cache].contains("") || columns.contains("") {
                return "the rule \(summary) has an empty name; name its schema, table, column and cache"
            }
            if watchedColumns?.isEmpty == true {
                return "the rule \(summary) watches no columns; name at least one, or remove `watching`"
            }
            if fields.contains(where: { $0?.utf8.contains(0) == true }) {
                return "the rule \(summary.debugDescription) contains a NUL character; remove it"
            }
            return nil
        }
    }
}
