/// The SQL of a change feed in PostgreSQL.
///
/// Each rule has a function, a row trigger and a trigger for `TRUNCATE`. Statement triggers would miss logical replication and direct
/// writes to partitions. To keep bulk writes cheap, the row trigger's condition counts the transaction's rows in a local setting. Above a
/// limit, the function records one `all`, and the condition skips the remaining rows. A rollback resets the setting along with the rows.
struct PostgreSQLStatements: FeedStatements {
    /// The most rows that a transaction records one by one for each rule.
    private static let rowsMax = 1_000
    /// PostgreSQL truncates longer names.
    private static let nameBytesMax = 63
    private static let bodyQuote = "$peercache$"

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

    func problem(with rule: ChangeFeed.Rule) -> String? {
        let names = [schema, rule.schema, rule.table, rule.column].compactMap(\.self)
        if let name = names.first(where: { $0.utf8.count > Self.nameBytesMax }) {
            return "the name \(name) is too long for PostgreSQL; use its first \(Self.nameBytesMax) bytes"
        }
        if rule.fields.contains(where: { $0?.utf8.contains(Self.bodyQuote.utf8) == true }) {
            return "the rule \(rule.summary) contains \(Self.bodyQuote), which the triggers reserve; choose another name"
        }
        return nil
    }

    /// The `E` syntax means the same whatever the setting of `standard_conforming_strings` is.
    func literal(_ text: String) -> String {
        let escaped = doubling("'", in: text)
        guard text.unicodeScalars.contains("\\") else { return "'\(escaped)'" }
        return "E'\(doubling("\\", in: escaped))'"
    }

    var migration: [String] {
        let createChangesTable = """
            CREATE TABLE IF NOT EXISTS \(changesTable) (
                id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
                cache text NOT NULL, kind text NOT NULL, value text
            )
            """
        let perRule = rules.flatMap { [createFunction(for: $0), restrictFunction(of: $0), createTriggers(for: $0)] }
        return rules.flatMap(requireColumn) + [createChangesTable, createVersionsTable] + perRule
    }

    var reversal: [String] {
        let dropUnusedTables = """
            DO \(Self.bodyQuote) BEGIN
                IF NOT EXISTS (SELECT FROM pg_proc WHERE strpos(prosrc, 'peercache_changes') > 0) THEN
                    DROP TABLE IF EXISTS \(changesTable), \(versionsTable);
                END IF;
            END \(Self.bodyQuote)
            """
        return rules.map { "DROP FUNCTION IF EXISTS \(function(of: $0)) CASCADE" } + [dropUnusedTables]
    }

    private func function(of rule: ChangeFeed.Rule) -> String {
        "\(identifier(schema)).\(rule.name)()"
    }

    /// The name of the setting that holds the transaction's row count, or `all` once the transaction has recorded that.
    private func counter(of rule: ChangeFeed.Rule) -> String {
        literal("peercache.\(rule.name)")
    }

    /// The function runs with its owner's privileges and its own settings, so a writer's role and session make no difference.
    private func createFunction(for rule: ChangeFeed.Rule) -> String {
        """
        CREATE OR REPLACE FUNCTION \(function(of: rule)) RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER
        SET search_path = pg_catalog, pg_temp SET bytea_output = hex SET DateStyle = ISO SET TimeZone = UTC
        AS \(Self.bodyQuote)
        DECLARE
            row_count text := current_setting(\(counter(of: rule)), true);
            changed text[];
        BEGIN
            IF row_count = 'all' OR to_regclass(\(literal(changesTable))) IS NULL THEN
                RETURN NULL;
            END IF;
        \(recordRow(for: rule))
            INSERT INTO \(changesTable) (cache, kind) VALUES (\(literal(rule.target.cache)), 'all');
            PERFORM set_config(\(counter(of: rule)), 'all', true);
            RETURN NULL;
        END \(Self.bodyQuote)
        """
    }

    /// Returns the part of the function that records one row. If the column was renamed or dropped, it continues with the `all` instead
    /// of failing the write. The `INSERT` is outside the exception block, where it would use up a subtransaction ID for each row.
    private func recordRow(for rule: ChangeFeed.Rule) -> String {
        guard let column = rule.column.map(identifier) else { return "" }
        return """
                IF TG_LEVEL = 'ROW' AND row_count IS DISTINCT FROM '\(Self.rowsMax + 1)' THEN
                    BEGIN
                        changed := ARRAY[OLD.\(column)::text, NEW.\(column)::text];
                    EXCEPTION WHEN OTHERS THEN
                        changed := NULL;
                    END;
                END IF;
                IF changed IS NOT NULL THEN
                    INSERT INTO \(changesTable) (cache, kind, value)
                    SELECT \(literal(rule.target.cache)), '\(rule.target.kind.rawValue)', \(literal(rule.prefix)) || image
                    FROM (VALUES (changed[1]), (nullif(changed[2], changed[1] COLLATE "C"))) AS images (image)
                    WHERE image IS NOT NULL;
                    RETURN NULL;
                END IF;
            """
    }

    /// Another role could otherwise attach the function to its own table, and run its own casts with the owner's privileges. Firing a
    /// trigger needs no privilege, but the table's owner needs one to add partitions.
    private func restrictFunction(of rule: ChangeFeed.Rule) -> String {
        """
        DO \(Self.bodyQuote) BEGIN
            REVOKE ALL ON FUNCTION \(function(of: rule)) FROM PUBLIC;
            EXECUTE \(literal("GRANT EXECUTE ON FUNCTION \(function(of: rule)) TO "))
                || (SELECT relowner::regrole FROM pg_class WHERE oid = \(literal(table(of: rule)))::regclass);
        END \(Self.bodyQuote)
        """
    }

    /// Intact triggers are left alone, because a change would lock the table and clear the cache.
    private func createTriggers(for rule: ChangeFeed.Rule) -> String {
        let table = table(of: rule)
        let tableID = "\(literal(table))::regclass"
        let rowCount = "current_setting(\(counter(of: rule)), true)"
        let nextCount = "(coalesce(nullif(\(rowCount), ''), '0')::integer + 1)::text"
        return """
            DO \(Self.bodyQuote) BEGIN
                IF NOT EXISTS (SELECT FROM pg_trigger WHERE tgrelid = \(tableID) AND tgname = '\(rule.name)') THEN
                    CREATE TRIGGER \(rule.name) AFTER INSERT OR UPDATE OR DELETE ON \(table) FOR EACH ROW
                    WHEN (CASE \(rowCount)
                        WHEN '\(Self.rowsMax + 1)' THEN false
                        WHEN 'all' THEN false
                        ELSE set_config(\(counter(of: rule)), \(nextCount), true) IS NOT NULL
                    END)
                    EXECUTE FUNCTION \(function(of: rule));
                END IF;
                IF NOT EXISTS (SELECT FROM pg_trigger WHERE tgrelid = \(tableID) AND tgname = '\(rule.name)_truncate') THEN
                    CREATE TRIGGER \(rule.name)_truncate AFTER TRUNCATE ON \(table) EXECUTE FUNCTION \(function(of: rule));
                END IF;
                IF EXISTS (SELECT FROM pg_trigger WHERE tgfoid = \(literal(function(of: rule)))::regprocedure AND tgenabled <> 'A') THEN
                    ALTER TABLE \(table) ENABLE ALWAYS TRIGGER \(rule.name), ENABLE ALWAYS TRIGGER \(rule.name)_truncate;
                END IF;
            END \(Self.bodyQuote)
            """
    }
}
