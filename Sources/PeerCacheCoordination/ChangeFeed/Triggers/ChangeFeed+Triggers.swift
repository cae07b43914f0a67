internal import PeerCache

extension ChangeFeed {
    /// Declares which tables invalidate which caches, and provides the SQL that installs and removes their triggers.
    ///
    /// ```swift
    /// let triggers = ChangeFeed.Triggers.postgreSQL([
    ///     .key(table: "products", column: "id", cache: "products"),
    ///     .tag(table: "products", column: "category_id", prefix: "category:", cache: "lists"),
    /// ])
    /// ```
    public struct Triggers: Sendable {
        let statements: any FeedStatements

        /// Declares triggers for PostgreSQL.
        /// - Parameters:
        ///   - schema: The schema for the feed's tables and functions, which the migration creates if necessary. It is also the schema
        ///     of each table whose rule names none.
        ///   - rules: At least one rule.
        public static func postgreSQL(schema: String = "public", _ rules: [Rule]) -> Triggers {
            Triggers(statements: PostgreSQLStatements(schema: schema, rules: rules))
        }

        /// Declares triggers for SQLite 3.38 or later.
        /// - Parameter rules: At least one rule.
        public static func sqlite(_ rules: [Rule]) -> Triggers {
            Triggers(statements: SQLiteStatements(rules: rules))
        }

        /// Returns the statements that create the feed's tables and these triggers. Run them in order, after the rules' tables exist.
        ///
        /// They can be repeated, which repairs missing and disabled triggers, and upgrades those of earlier releases. They leave all other
        /// triggers alone. In PostgreSQL, a statement fails if it has waited for a table for two seconds; run them again then.
        /// - Throws: `.invalidConfiguration` if there is no rule, or if a name is invalid.
        public func migration() throws -> [String] {
            try validate()
            return statements.migration
        }

        /// Returns the statements that remove these triggers. They can be repeated.
        ///
        /// In PostgreSQL, they also drop the feed's tables unless another function uses them. SQLite has no such condition, so its tables
        /// remain. Dropping them would make all writes fail that fire a remaining trigger.
        /// - Throws: `.invalidConfiguration` if there is no rule, or if a name is invalid.
        public func reversal() throws -> [String] {
            try validate()
            return statements.reversal
        }

        var problem: String? {
            guard !statements.rules.isEmpty else {
                return "the triggers have no rules; declare at least one"
            }
            return statements.rules.lazy.compactMap { $0.problem ?? statements.problem(with: $0) }.first
        }

        private func validate() throws {
            guard let problem else { return }
            throw PeerCacheError(.invalidConfiguration, "Change feed: \(problem)")
        }
    }
}
