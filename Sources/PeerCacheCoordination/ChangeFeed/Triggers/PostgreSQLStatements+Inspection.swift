extension PostgreSQLStatements {
    /// The types whose equal values have the same text, apart from the case of a UUID. Enumerations and domains are handled separately.
    private static let unambiguousTypes = "{int2,int4,int8,text,varchar,uuid,bool}"

    /// The query reads only the catalog and the feed's own tables, so it neither locks the rules' tables nor needs privileges on them.
    ///
    /// A version includes the `xmin` of the catalog's rows, which reveals a trigger that was disabled and enabled between two checks.
    /// A plain `ENABLE TRIGGER` does not fire for logical replication, so it counts as enabled only if the table has no subscription.
    ///
    /// Earlier releases do not know the trigger for updates. It enters the version only if it was changed apart from the other row
    /// trigger. Otherwise, instances of both releases would keep replacing each other's versions, and clear the cache each time.
    var inspection: String {
        """
        WITH RECURSIVE rules (name, schema_name, table_name, column_name) AS (VALUES \(ruleRows)),
        roots AS (
            SELECT DISTINCT rules.*, pg_class.oid AS table_id FROM rules
            LEFT JOIN pg_namespace ON nspname = schema_name
            LEFT JOIN pg_class ON relnamespace = pg_namespace.oid AND relname = table_name
        ),
        named_columns AS (
            SELECT name, bool_and(attname IS NOT NULL) AS are_found, bool_or(attgenerated = 'v') AS is_any_virtual
            FROM (VALUES \(columnRows)) AS named (name, named_column)
            JOIN roots USING (name)
            LEFT JOIN pg_attribute ON attrelid = table_id AND attname = named_column::name AND NOT attisdropped
            GROUP BY name
        ),
        partitions AS (
            SELECT name, table_id FROM roots
            UNION
            SELECT name, inhrelid FROM partitions
            JOIN pg_inherits ON inhparent = table_id
            JOIN pg_class ON pg_class.oid = inhrelid AND relispartition
        ),
        expected (name, table_id, trigger_name, sibling_xmin) AS (
            SELECT name, table_id, name, NULL FROM partitions
            UNION ALL
            SELECT name, table_id, name || '_update', pg_trigger.xmin::text FROM partitions
            JOIN pg_trigger ON tgrelid = table_id AND tgname = name::name AND tgtype & \(Self.updateEventBit) = 0
            UNION ALL
            SELECT name, table_id, name || '_truncate', NULL FROM roots
        ),
        triggers AS (
            SELECT name,
                bool_and(pg_trigger.oid IS NOT NULL) AS are_present,
                bool_and(tgenabled = 'A' OR tgenabled = 'O' AND table_id NOT IN (SELECT srrelid FROM pg_subscription_rel)) AS are_enabled,
                string_agg(concat(pg_trigger.oid, ':', pg_trigger.xmin), ',' ORDER BY pg_trigger.oid)
                    FILTER (WHERE sibling_xmin IS NULL OR sibling_xmin <> pg_trigger.xmin::text) AS version
            FROM expected LEFT JOIN pg_trigger ON tgrelid = table_id AND tgname = trigger_name::name
            GROUP BY name
        ),
        functions AS (
            SELECT name, strpos(prosrc, 'txid_current()') = 0 AS is_outdated FROM roots
            JOIN pg_trigger ON tgrelid = table_id AND tgname = name::name
            JOIN pg_proc ON pg_proc.oid = tgfoid
        )
        SELECT json_build_object(
            'name', name,
            'problem', CASE
                WHEN row_security_active(\(literal(changesTable))) OR row_security_active(\(literal(versionsTable))) THEN 'hiddenRows'
                WHEN table_id IS NULL THEN 'missingTable'
                WHEN NOT are_found THEN 'missingColumn'
                WHEN is_any_virtual THEN 'virtualColumn'
                WHEN NOT are_present THEN 'missingTrigger'
                WHEN NOT are_enabled THEN 'disabledTrigger'
            END,
            'ambiguousType', CASE
                WHEN NOT collisdeterministic THEN 'text with the collation ' || collname
                WHEN typtype = 'e' THEN NULL
                WHEN coalesce(nullif(typbasetype, 0), atttypid) <> ALL ('\(Self.unambiguousTypes)'::regtype[]) THEN typname::text
            END,
            'version', md5(concat_ws(' ', triggers.version, pg_attribute.xmin, \(literal(changesTable))::regclass::oid)),
            'recordedVersion', recorded.version,
            'lastID', CASE
                WHEN is_outdated THEN (
                    SELECT last_value FROM pg_sequences WHERE schemaname = \(literal(schema)) AND sequencename = 'peercache_changes_id_seq'
                )
                WHEN NOT is_outdated THEN \(idBeforeRows(ofTransaction: "txid_snapshot_xmax(txid_current_snapshot())"))
            END,
            'isOutdated', is_outdated,
            'isolation', CASE
                WHEN current_setting('transaction_isolation') <> 'serializable' THEN NULL
                WHEN to_regprocedure(\(literal(readCommittedSignature))) IS NULL THEN 'serializableWithoutProcedure'
                ELSE 'serializable'
            END
        )::text AS value
        FROM roots
        JOIN triggers USING (name)
        LEFT JOIN named_columns USING (name)
        LEFT JOIN functions USING (name)
        LEFT JOIN \(versionsTable) AS recorded USING (name)
        LEFT JOIN pg_attribute ON attrelid = table_id AND attname = column_name::name AND NOT attisdropped
        LEFT JOIN pg_type ON pg_type.oid = atttypid
        LEFT JOIN pg_collation ON pg_collation.oid = attcollation
        """
    }
}
