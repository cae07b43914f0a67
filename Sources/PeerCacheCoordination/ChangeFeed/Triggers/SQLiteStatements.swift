/// The SQL of a change feed in SQLite. Each rule has a trigger for each kind of write.
struct SQLiteStatements: FeedStatements {
    private enum Event: String, CaseIterable {
        case insert
        case update
        case delete

        /// The names under which the trigger sees the row.
        var images: [String] {
            switch self {
            case .insert:
                ["NEW"]
            case .update:
                ["OLD", "NEW"]
            case .delete:
                ["OLD"]
            }
        }
    }

    let rules: [ChangeFeed.Rule]
    let changesTable = "peercache_changes"
    let versionsTable = "peercache_triggers"
    let rowAsJSON = "json_object('id', id, 'cache', CAST(cache AS TEXT), 'kind', CAST(kind AS TEXT), 'value', CAST(value AS TEXT))"
    let identity = "SELECT json_quote('the file ' || file) AS value FROM pragma_database_list WHERE name = 'main'"

    func problem(with rule: ChangeFeed.Rule) -> String? {
        guard rule.schema != nil else { return nil }
        return "the rule \(rule.summary) names a schema, but a trigger in SQLite cannot write to another one; omit it"
    }

    func literal(_ text: String) -> String {
        "'\(doubling("'", in: text))'"
    }

    /// A read in SQLite never aborts a writer, so the inspection never asks for this.
    func readCommitted(_ query: String) -> String {
        query
    }

    /// SQLite may give a recreated trigger its old version, so each rule's last statement makes the feed clear the cache.
    var migration: [String] {
        let createChangesTable = """
            CREATE TABLE IF NOT EXISTS \(changesTable) (
                id INTEGER PRIMARY KEY AUTOINCREMENT,
                cache TEXT NOT NULL, kind TEXT NOT NULL, value TEXT
            )
            """
        var statements = rules.flatMap(requireColumns) + [createChangesTable, createVersionsTable]
        for rule in rules {
            statements += dropTriggers(of: rule)
            statements += Event.allCases.map { createTrigger(for: rule, after: $0) }
            statements.append("DELETE FROM \(versionsTable) WHERE name = '\(rule.name)'")
        }
        return statements
    }

    var reversal: [String] { rules.flatMap(dropTriggers) }

    /// SQLite does not list a column's collation, so a text column counts as ambiguous if its table mentions one.
    var inspection: String {
        """
        WITH rules (rule_name, schema_name, table_name, column_name) AS (VALUES \(ruleRows)),
        named_columns (owner_name, named_column) AS (VALUES \(columnRows)),
        triggers AS (
            SELECT rule_name, count(name) AS trigger_count, group_concat(sqlite_master.rowid) AS version FROM (SELECT DISTINCT * FROM rules)
            LEFT JOIN sqlite_master ON type = 'trigger' AND tbl_name = table_name COLLATE NOCASE AND name GLOB rule_name || '_*'
            GROUP BY rule_name
        )
        SELECT json_object(
            'name', rule_name,
            'problem', CASE
                WHEN tables.name IS NULL THEN 'missingTable'
                WHEN EXISTS (
                    SELECT 1 FROM named_columns
                    WHERE owner_name = rule_name AND named_column COLLATE NOCASE NOT IN (SELECT name FROM pragma_table_xinfo(table_name))
                ) THEN 'missingColumn'
                WHEN trigger_count < \(Event.allCases.count) THEN 'missingTrigger'
            END,
            'ambiguousType', CASE
                WHEN columns.type LIKE '%INT%' OR columns.type LIKE 'UUID' THEN NULL
                WHEN columns.type NOT LIKE '%TEXT%' AND columns.type NOT LIKE '%CHAR%' THEN columns.type
                WHEN tables.sql LIKE '%COLLATE%' THEN columns.type || ' in a table with a collation'
            END,
            'version', coalesce(tables.rootpage || ' ' || triggers.version, ''),
            'recordedVersion', (SELECT version FROM \(versionsTable) WHERE name = rule_name)
        ) AS value
        FROM (SELECT DISTINCT * FROM rules)
        JOIN triggers USING (rule_name)
        LEFT JOIN sqlite_master AS tables ON tables.type = 'table' AND tables.name = table_name COLLATE NOCASE
        LEFT JOIN pragma_table_xinfo(table_name) AS columns ON columns.name = column_name COLLATE NOCASE
        """
    }

    private func dropTriggers(of rule: ChangeFeed.Rule) -> [String] {
        Event.allCases.map { "DROP TRIGGER IF EXISTS \(rule.name)_\($0.rawValue)" }
    }

    private func createTrigger(for rule: ChangeFeed.Rule, after event: Event) -> String {
        """
        CREATE TRIGGER \(rule.name)_\(event.rawValue) AFTER \(event.rawValue.uppercased()) ON \(table(of: rule))
        \(condition(for: rule, after: event))BEGIN
            INSERT INTO \(changesTable) (cache, kind, value)
            \(selectChanges(for: rule, after: event));
        END
        """
    }

    /// SQLite cannot compare whole rows, so only a rule that watches columns skips any updates. The types are compared too, because
    /// 1 equals 1.0.
    private func condition(for rule: ChangeFeed.Rule, after event: Event) -> String {
        guard event == .update, rule.watchedColumns != nil else { return "" }
        let differences = rule.columns.map(identifier).map { column in
            "OLD.\(column) COLLATE BINARY IS NOT NEW.\(column) OR typeof(OLD.\(column)) <> typeof(NEW.\(column))"
        }
        return "WHEN \(differences.joined(separator: " OR ")) "
    }

    /// A blob is written like PostgreSQL's `bytea`. The application's tag for a blob is unknown, so a tag's rule clears the cache instead.
    private func selectChanges(for rule: ChangeFeed.Rule, after event: Event) -> String {
        let cache = literal(rule.target.cache)
        guard let column = rule.column.map(identifier) else { return "SELECT \(cache), 'all', NULL" }
        let images = event.images.map { "SELECT \($0).\(column) COLLATE BINARY AS image" }.joined(separator: " UNION ")
        let kind = rule.target.kind == .key ? "'key'" : "iif(typeof(image) = 'blob', 'all', 'tag')"
        return """
            SELECT \(cache), \(kind), \(literal(rule.prefix)) || iif(typeof(image) = 'blob', '\\x' || hex(image), image)
                FROM (\(images)) WHERE image IS NOT NULL
            """
    }
}
