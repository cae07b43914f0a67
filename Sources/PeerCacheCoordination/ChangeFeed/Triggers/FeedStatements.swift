/// The SQL of a change feed in one database's dialect. A query returns one text column named `value`, which holds JSON.
protocol FeedStatements: Sendable {
    var rules: [ChangeFeed.Rule] { get }
    /// The table that the triggers fill.
    var changesTable: String { get }
    /// The table with the version of each rule's triggers for which the cache was last cleared.
    var versionsTable: String { get }
    var migration: [String] { get }
    var reversal: [String] { get }
    /// A query that returns a ``TriggerReport`` for each rule.
    var inspection: String { get }
    /// A query that returns a description of the database, which is equal for all connections to it.
    var identity: String { get }
    /// An expression that encodes a row of ``changesTable`` as a JSON object.
    var rowAsJSON: String { get }

    /// Returns why the dialect cannot express a rule, or nil if it can.
    func problem(with rule: ChangeFeed.Rule) -> String?
    func literal(_ text: String) -> String
    /// Returns a statement that runs a query without serializable isolation, and returns its values in one row, separated by commas.
    func readCommitted(_ query: String) -> String
}

extension FeedStatements {
    func fetch(after start: Int64, limit: Int, skipping offset: Int64) -> String {
        "SELECT \(rowAsJSON) AS value FROM \(changesTable) WHERE id > \(start) ORDER BY id LIMIT \(limit) OFFSET \(offset)"
    }

    func delete(_ ids: [Int64]) -> String {
        let list = ids.map { String($0) }.joined(separator: ",")
        return "DELETE FROM \(changesTable) WHERE id IN (\(list))"
    }

    func record(version: String, of rule: ChangeFeed.Rule) -> String {
        """
        INSERT INTO \(versionsTable) (name, version) VALUES (\(literal(rule.name)), \(literal(version)))
        ON CONFLICT (name) DO UPDATE SET version = excluded.version
        """
    }

    var createVersionsTable: String {
        "CREATE TABLE IF NOT EXISTS \(versionsTable) (name text PRIMARY KEY, version text NOT NULL)"
    }

    /// Returns queries that fail if one of the rule's columns does not exist. Neither database checks that when it creates a trigger.
    func requireColumns(of rule: ChangeFeed.Rule) -> [String] {
        rule.columns.map { "SELECT source.\(identifier($0)) AS value FROM \(table(of: rule)) AS source LIMIT 0" }
    }

    /// The rules as the rows of a `VALUES` list, with their names, schemas, tables and columns.
    var ruleRows: String {
        let rows = rules.map { rule in
            let fields = [rule.name, rule.schema, rule.table, rule.column].map { $0.map(literal) ?? "NULL" }
            return "(\(fields.joined(separator: ", ")))"
        }
        return rows.joined(separator: ", ")
    }

    /// The rules' names with each of their columns, as the rows of a `VALUES` list. A row of NULLs keeps the list from being empty.
    var columnRows: String {
        let rows = rules.flatMap { rule in rule.columns.map { "(\(literal(rule.name)), \(literal($0)))" } }
        return (rows + ["(NULL, NULL)"]).joined(separator: ", ")
    }

    func table(of rule: ChangeFeed.Rule) -> String {
        [rule.schema, rule.table].compactMap { $0.map(identifier) }.joined(separator: ".")
    }

    func identifier(_ name: String) -> String {
        "\"\(doubling("\"", in: name))\""
    }

    /// Escapes a character by writing it twice. It compares scalars, because a quote and a combining accent form one `Character`.
    func doubling(_ special: Unicode.Scalar, in text: String) -> String {
        var escaped = ""
        for scalar in text.unicodeScalars {
            escaped.unicodeScalars.append(scalar)
            if scalar == special {
                escaped.unicodeScalars.append(scalar)
            }
        }
        return escaped
    }
}
