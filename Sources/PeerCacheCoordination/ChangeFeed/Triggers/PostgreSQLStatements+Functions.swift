/// The functions that the triggers and the feed call in the database.
extension PostgreSQLStatements {
    /// The lowest ID that a trigger assigns. It is far above the IDs from the table's sequence.
    private static let firstID: Int64 = 1 << 62
    private static let idsPerTransaction: Int64 = 1 << 22
    /// The settings under which a trigger's function reads a key and records it.
    private static let recordingSettings = [
        (name: "search_path", value: "pg_catalog, pg_temp"),
        (name: "bytea_output", value: "hex"),
        (name: "DateStyle", value: "ISO"),
        (name: "TimeZone", value: "UTC"),
    ]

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

    /// Returns the steps of a migration that create the rule's function. The database completes its text with the table's columns.
    ///
    /// The function runs with its owner's privileges and its own settings, so a writer's role and session make no difference. It applies
    /// the settings itself, and only if it records something, because `SET` clauses would make a skipped row twice as expensive.
    /// **Until then, the writer's `search_path` is in effect, so all types and functions need their schema, and no operator is safe.**
    func createFunction(for rule: ChangeFeed.Rule) -> String {
        let settings = Self.recordingSettings
        let save = settings.map { "pg_catalog.current_setting('\($0.name)')" }
        let apply = settings.map { "pg_catalog.set_config('\($0.name)', '\($0.value)', true)" }
        let restore = settings.enumerated().map { "set_config('\($1.name)', writer_settings[\($0 + 1)], true)" }
        let beforeComparison = """
            CREATE OR REPLACE FUNCTION \(function(of: rule)) RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER
            AS \(Self.bodyQuote)
            DECLARE
                row_count pg_catalog.text := coalesce(pg_catalog.current_setting(\(counter(of: rule)), true), '');
                are_equal boolean;
            BEGIN
                IF pg_catalog.texteq(row_count, 'all') THEN
                    RETURN NULL;
                END IF;
                IF pg_catalog.texteq(TG_OP, 'UPDATE') AND pg_catalog.textne(row_count, '\(Self.rowsMax + 1)') THEN
                    BEGIN
                        IF
            """
        let afterComparison = """
            THEN
                            RETURN NULL;
                        END IF;
                    EXCEPTION WHEN OTHERS THEN
                        BEGIN
                            \(retryComparison(for: rule));
                        EXCEPTION WHEN OTHERS THEN
                            are_equal := false;
                        END;
                        IF are_equal THEN
                            RETURN NULL;
                        END IF;
                    END;
                END IF;
                DECLARE
                    writer_settings pg_catalog.text[] := ARRAY[\(save.joined(separator: ", "))];
                BEGIN
                    PERFORM \(apply.joined(separator: ", "));
            \(recordChange(for: rule))
                    PERFORM \(restore.joined(separator: ", "));
                END;
                RETURN NULL;
            END \(Self.bodyQuote)
            """
        return """
            EXECUTE concat_ws(' ', \(literal(beforeComparison)), \(comparisonText(for: rule)), \(literal(afterComparison)));
            \(restrictFunction(of: rule))
            """
    }

    /// Returns the block of the function that records a change. Its types need their schema, because they are resolved before it runs.
    ///
    /// It records nothing for a replicated write if the table of changes is replicated too, because the publisher's rows then arrive
    /// with the write. An ID can be taken if its row was restored from another server, and the time in microseconds then replaces it.
    private func recordChange(for rule: ChangeFeed.Rule) -> String {
        let insert = "INSERT INTO \(changesTable) (id, cache, kind, value) OVERRIDING SYSTEM VALUE"
        let fields = "\(literal(rule.target.cache)), change_kind, change_value"
        let nextID = "\(idBeforeRows(ofTransaction: "txid_current()")) + \(increment(setting: "'peercache.recorded_rows'"))::bigint"
        return """
            <<recording>>
            DECLARE
                changes pg_catalog.regclass := to_regclass(\(literal(changesTable)));
                images pg_catalog.text[];
                change_kind pg_catalog.text := 'all';
                change_values pg_catalog.text[] := '{NULL}';
                change_value pg_catalog.text;
                change_id bigint;
            BEGIN
                EXIT recording WHEN changes IS NULL;
                IF current_setting('session_replication_role') = 'replica' THEN
                    EXIT recording WHEN EXISTS (SELECT FROM pg_subscription_rel WHERE srrelid = changes);
                END IF;
                IF TG_OP = 'UPDATE' AND row_count <> '\(Self.rowsMax + 1)' THEN
                    row_count := \(increment(setting: counter(of: rule)));
                END IF;
            \(discardSupersededRows(of: rule))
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
            END;
            """
    }

    /// Returns the part of the function that deletes the transaction's keys and tags once it reaches the limit. The feed would otherwise
    /// invalidate them one by one before it finds the `all`. A serializable transaction keeps them, because its search for them would
    /// conflict with other writers.
    private func discardSupersededRows(of rule: ChangeFeed.Rule) -> String {
        let base = idBeforeRows(ofTransaction: "txid_current()")
        return """
                IF row_count = '\(Self.rowsMax + 1)' AND current_setting('transaction_isolation') <> 'serializable' THEN
                    BEGIN
                        change_id := \(base);
                        DELETE FROM \(changesTable)
                        WHERE id BETWEEN change_id AND change_id + \(Self.idsPerTransaction - 1)
                            AND cache = \(literal(rule.target.cache)) AND kind <> 'all';
                    EXCEPTION WHEN OTHERS THEN
                        NULL;
                    END;
                END IF;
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
                IF TG_LEVEL = 'ROW' AND row_count <> '\(Self.rowsMax + 1)' THEN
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
}
