/// The functions that the triggers and the feed call in the database.
extension PostgreSQLStatements {
    /// The lowest ID that a trigger assigns. It is far above the IDs from the table's sequence.
    private static let firstID: Int64 = 1 << 62
    private static let idsPerTransaction: Int64 = 1 << 22

    /// Returns an expression for the ID after which a transaction's rows are numbered.
    ///
    /// The triggers must not use a sequence, because the writer's `lastval()` would then return the ID of the feed's row.
    func idBeforeRows(ofTransaction transactionID: String) -> String {
        "\(Self.firstID) + \(transactionID) % \(Self.firstID / Self.idsPerTransaction) * \(Self.idsPerTransaction)"
    }

    /// Returns an expression that adds one to a setting of the transaction, and yields the result as text.
    func increment(setting name: String) -> String {
        "set_config(\(name), (coalesce(nullif(current_setting(\(name), true), ''), '0')::integer + 1)::text, true)"
    }

    /// A single statement can change its isolation level only in a procedure. The procedure has its caller's privileges.
    var createReadCommittedProcedure: String {
        """
        CREATE OR REPLACE PROCEDURE \(readCommittedProcedure)(query text, INOUT value text) LANGUAGE plpgsql
        AS \(Self.bodyQuote)
        BEGIN
            COMMIT;
            SET TRANSACTION ISOLATION LEVEL READ COMMITTED;
            EXECUTE format('WITH result AS (%s) SELECT coalesce(string_agg(value, %L), %L) FROM result', query, ',', '') INTO value;
        END \(Self.bodyQuote);
        GRANT EXECUTE ON PROCEDURE \(readCommittedSignature) TO PUBLIC;
        """
    }

    func createFunctions(for rule: ChangeFeed.Rule) -> String {
        [createFunction(for: rule), restrictFunction(of: rule), createComparison(for: rule)].compactMap(\.self).joined(separator: "\n")
    }

    /// The function runs with its owner's privileges and its own settings, so a writer's role and session make no difference.
    ///
    /// It records nothing for a replicated write if the table of changes is replicated too, because the publisher's rows then arrive
    /// with the write. An ID can be taken if its row was restored from another server, and the time in microseconds then replaces it.
    private func createFunction(for rule: ChangeFeed.Rule) -> String {
        let insert = "INSERT INTO \(changesTable) (id, cache, kind, value) OVERRIDING SYSTEM VALUE"
        let fields = "\(literal(rule.target.cache)), change_kind, change_value"
        let nextID = "\(idBeforeRows(ofTransaction: "txid_current()")) + \(increment(setting: "'peercache.recorded_rows'"))::bigint"
        return """
            CREATE OR REPLACE FUNCTION \(function(of: rule)) RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER
            SET search_path = pg_catalog, pg_temp SET bytea_output = hex SET DateStyle = ISO SET TimeZone = UTC
            AS \(Self.bodyQuote)
            DECLARE
                row_count text := current_setting(\(counter(of: rule)), true);
                changes regclass := to_regclass(\(literal(changesTable)));
                images text[];
                change_kind text := 'all';
                change_values text[] := '{NULL}';
                change_value text;
                change_id bigint;
            BEGIN
                IF row_count = 'all' OR changes IS NULL THEN
                    RETURN NULL;
                END IF;
                IF current_setting('session_replication_role') = 'replica' THEN
                    IF EXISTS (SELECT FROM pg_subscription_rel WHERE srrelid = changes) THEN
                        RETURN NULL;
                    END IF;
                END IF;
            \(readColumn(of: rule))
                FOREACH change_value IN ARRAY change_values LOOP
                    change_id := \(nextID);
                    \(insert) VALUES (change_id, \(fields)) ON CONFLICT DO NOTHING;
                    IF NOT FOUND THEN
                        change_id := extract(epoch FROM clock_timestamp()) * 1000000;
                        \(insert) VALUES (change_id, \(fields));
                    END IF;
                END LOOP;
                IF change_kind = 'all' THEN
                    PERFORM set_config(\(counter(of: rule)), 'all', true);
                END IF;
                RETURN NULL;
            END \(Self.bodyQuote);
            """
    }

    /// Returns the part of the function that replaces the `all` with the row's keys or tags.
    ///
    /// After the column's type has changed, the plan of an open connection fails, so a dynamic query tries again. If the column was
    /// renamed or dropped, the `all` remains and reports the error. No row is inserted inside an exception block, where it would use up
    /// a subtransaction ID.
    private func readColumn(of rule: ChangeFeed.Rule) -> String {
        guard let column = rule.column.map(identifier) else { return "" }
        let prefix = literal(rule.prefix)
        return """
                IF TG_LEVEL = 'ROW' AND row_count IS DISTINCT FROM '\(Self.rowsMax + 1)' THEN
                    BEGIN
                        images := ARRAY[OLD.\(column)::text, NEW.\(column)::text];
                    EXCEPTION WHEN OTHERS THEN
                        BEGIN
                            EXECUTE \(literal("SELECT ARRAY[($1).\(column)::text, ($2).\(column)::text]")) INTO images USING OLD, NEW;
                        EXCEPTION WHEN OTHERS THEN
                            change_values := ARRAY['\(ChangeFeed.Row.triggerErrorPrefix)' || SQLSTATE];
                        END;
                    END;
                END IF;
                IF images IS NOT NULL THEN
                    change_kind := '\(rule.target.kind.rawValue)';
                    change_values := array_remove(ARRAY[\(prefix) || images[1], \(prefix) || nullif(images[2], images[1])], NULL);
                END IF;
            """
    }

    /// Another role could otherwise attach the function to its own table, and run its own casts with the owner's privileges. Firing a
    /// trigger needs no privilege, but the table's owner needs one to add partitions.
    private func restrictFunction(of rule: ChangeFeed.Rule) -> String {
        """
        REVOKE ALL ON FUNCTION \(function(of: rule)) FROM PUBLIC;
        EXECUTE \(literal("GRANT EXECUTE ON FUNCTION \(function(of: rule)) TO "))
            || (SELECT relowner::regrole FROM pg_class WHERE oid = \(literal(table(of: rule)))::regclass);
        """
    }

    /// A trigger's condition calls this function with the writer's privileges. It retries like ``readColumn(of:)``, and treats the rows
    /// as different if a column is missing.
    private func createComparison(for rule: ChangeFeed.Rule) -> String? {
        guard rule.watchedColumns != nil else { return nil }
        func compare(_ rows: String...) -> String {
            let images = rows.map { row in rule.columns.map { "\(row).\(identifier($0))" }.joined(separator: ", ") }
            return "pg_catalog.record_image_eq(\(images.map { "ROW(\($0))" }.joined(separator: ", ")))"
        }
        return """
            CREATE OR REPLACE FUNCTION \(comparison(of: rule))(old_row anyelement, new_row anyelement) RETURNS boolean LANGUAGE plpgsql
            AS \(Self.bodyQuote)
            DECLARE
                are_equal boolean;
            BEGIN
                RETURN \(compare("old_row", "new_row"));
            EXCEPTION WHEN OTHERS THEN
                BEGIN
                    EXECUTE \(literal("SELECT \(compare("($1)", "($2)"))")) INTO are_equal USING old_row, new_row;
                    RETURN are_equal;
                EXCEPTION WHEN OTHERS THEN
                    RETURN false;
                END;
            END \(Self.bodyQuote);
            GRANT EXECUTE ON FUNCTION \(comparison(of: rule))(anyelement, anyelement) TO PUBLIC;
            """
    }
}
