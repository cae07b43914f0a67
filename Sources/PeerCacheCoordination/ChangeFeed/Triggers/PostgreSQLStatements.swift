/// The SQL of a change feed in PostgreSQL. The extensions have the migration, the triggers' functions and the inspection.
///
/// Each rule has a function, two row triggers and a trigger for `TRUNCATE`. Statement triggers would miss logical replication and direct
/// writes to partitions. To keep bulk writes cheap, the row triggers count the transaction's changed rows in a local setting. Above a
/// limit, the function records one `all`, and the triggers skip the remaining rows. A rollback resets the setting along with the rows.
struct PostgreSQLStatements: FeedStatements {
    /// The most rows that a transaction records one by one for each rule.
    static let rowsMax = 1_000
    /// Encloses a statement of the migration.
    static let blockQuote = "$peercache$"
    /// Encloses a function's body within such a statement.
    static let bodyQuote = "$peercache_body$"
    /// PostgreSQL truncates longer names.
    private static let nameBytesMax = 63

    let schema: String
    let rules: [ChangeFeed.Rule]

    init(schema: String, rules: [ChangeFeed.Rule]) {
        self.schema = schema
        self.rules = rules.map { rule in
            var rule = rule
            rule.schema = rule.schema ?? schema
            rule.feedSchema = schema
            return rule
        }
    }

    var changesTable: String { "\(identifier(schema)).peercache_changes" }
    var versionsTable: String { "\(identifier(schema)).peercache_triggers" }
    var rowAsJSON: String { "json_build_object('id', id, 'cache', cache, 'kind', kind, 'value', value)::text" }

    /// The server's start time tells a database from its physical copies, which have the same name and the same system identifier.
    var identity: String {
        """
        SELECT to_json(format(
            'the schema %s of the database %s, on a server that started at %s',
            \(literal(schema)), current_database(), to_json(pg_postmaster_start_time() AT TIME ZONE 'UTC')
        ))::text AS value
        """
    }

    func problem(with rule: ChangeFeed.Rule) -> String? {
        let names = [schema, rule.schema, rule.table].compactMap(\.self) + rule.columns
        if let name = names.first(where: { $0.utf8.count > Self.nameBytesMax }) {
            return "the name \(name) is too long for PostgreSQL; use its first \(Self.nameBytesMax) bytes"
        }
        for quote in [Self.blockQuote, Self.bodyQuote] where rule.fields.contains(where: { $0?.utf8.contains(quote.utf8) == true }) {
            return "the rule \(rule.summary) contains \(quote), which the triggers reserve; choose another name"
        }
        return nil
    }

    /// The `E` syntax means the same whatever the setting of `standard_conforming_strings` is.
    func literal(_ text: String) -> String {
        let escaped = doubling("'", in: text)
        guard text.unicodeScalars.contains("\\") else { return "'\(escaped)'" }
        return "E'\(doubling("\\", in: escaped))'"
    }

    func readCommitted(_ query: String) -> String {
        "CALL \(readCommittedProcedure)(\(literal(query)), NULL)"
    }

    // MARK: Names

    var readCommittedProcedure: String { "\(identifier(schema)).peercache_read_committed" }
    var readCommittedSignature: String { "\(readCommittedProcedure)(text, text)" }

    /// The function that the rule's triggers execute.
    func function(of rule: ChangeFeed.Rule) -> String {
        "\(identifier(schema)).\(rule.name)()"
    }

    /// The name of the setting that holds the transaction's row count, or `all` once the transaction has recorded that.
    func counter(of rule: ChangeFeed.Rule) -> String {
        literal("peercache.\(rule.name)")
    }

    /// The name of the setting that holds the transaction's count of sampled updates, including those that change nothing.
    func sampleCounter(of rule: ChangeFeed.Rule) -> String {
        literal("peercache.\(rule.name)_samples")
    }
}
