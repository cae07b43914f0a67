/// The statements that install, upgrade and remove a feed's objects. Each is atomic, so no write finds a rule half installed.
extension PostgreSQLStatements {
    /// The bit of `pg_trigger.tgtype` for `UPDATE`. Earlier releases used one row trigger for all kinds of writes.
    static let updateEventBit = 16
    /// The key of the advisory lock that migrations share. It is "peercach" in ASCII.
    private static let migrationLock: Int64 = 0x7065_6572_6361_6368
    /// The longest wait for another migration. Other programs do not queue behind this wait.
    private static let migrationTimeout = "30s"
    /// The longest wait for a table. It exceeds the default `deadlock_timeout`, after which autovacuum gives way.
    private static let tableTimeout = "2s"
    /// About the most updated rows that a transaction compares for each rule. Each waits in the server's memory until its statement ends.
    private static let comparedRowsMax = 1_000_000
    private static let rowsPerSample = 1_000

    var migration: [String] {
        let perRule = rules.map { [createFunction(for: $0), createTriggers(for: $0)].joined(separator: "\n") }
        return ([createSharedObjects] + perRule).map(guarded)
    }

    var reversal: [String] {
        let perRule = rules.map { rule in
            """
            \(lockBeforeDroppingTriggers(of: rule))
            DROP FUNCTION IF EXISTS \(function(of: rule)) CASCADE;
            """
        }
        let dropUnusedObjects = """
            IF NOT EXISTS (SELECT FROM pg_proc WHERE strpos(prosrc, 'peercache_changes') > 0) THEN
                DROP TABLE IF EXISTS \(changesTable), \(versionsTable);
                DROP PROCEDURE IF EXISTS \(readCommittedSignature);
            END IF;
            """
        return (perRule + [dropUnusedObjects]).map(guarded)
    }

    /// Makes one statement of several steps. It waits for other migrations, because concurrent changes of a function fail. It limits
    /// its wait for a table, because the application's queries queue behind that wait.
    private func guarded(_ steps: String) -> String {
        """
        DO \(Self.blockQuote)
        DECLARE
            session_timeout text := current_setting('lock_timeout');
        BEGIN
        \(limitLockWaits(to: Self.migrationTimeout))
        PERFORM pg_advisory_xact_lock(\(Self.migrationLock));
        \(limitLockWaits(to: Self.tableTimeout))
        \(steps)
        PERFORM set_config('lock_timeout', session_timeout, true);
        EXCEPTION WHEN lock_not_available OR deadlock_detected THEN
            RAISE lock_not_available USING
                MESSAGE = 'Timed out waiting for another transaction; retry the migration or reversal of the change feed',
                HINT = 'Look for long transactions in pg_stat_activity.';
        END \(Self.blockQuote)
        """
    }

    /// A shorter timeout of the session stays in effect.
    private func limitLockWaits(to timeout: String) -> String {
        """
        IF session_timeout::interval NOT BETWEEN '1ms' AND '\(timeout)' THEN
            PERFORM set_config('lock_timeout', '\(timeout)', true);
        END IF;
        """
    }

    /// The conditions avoid steps that need a privilege or a lock even if there is nothing to do. The table's sequence serves
    /// hand-written triggers, and those of earlier releases. A hand-written table can have IDs that are too narrow, or a deferrable
    /// key, with which the triggers' `ON CONFLICT` would fail.
    private var createSharedObjects: String {
        let requiredColumns = rules.flatMap(requireColumns).map { "PERFORM FROM (\($0)) AS required;" }
        return """
            \(requiredColumns.joined(separator: "\n"))
            IF NOT EXISTS (SELECT FROM pg_namespace WHERE nspname = \(literal(schema))) THEN
                CREATE SCHEMA IF NOT EXISTS \(identifier(schema));
            END IF;
            CREATE TABLE IF NOT EXISTS \(changesTable) (
                id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
                cache text NOT NULL, kind text NOT NULL, value text
            );
            IF EXISTS (
                SELECT FROM pg_attribute WHERE attrelid = \(literal(changesTable))::regclass AND attname = 'id' AND atttypid = 'int4'::regtype
            ) THEN
                ALTER TABLE \(changesTable) ALTER id TYPE bigint;
            END IF;
            DECLARE
                deferrable_key record;
            BEGIN
                FOR deferrable_key IN
                    SELECT conname, regexp_replace(pg_get_constraintdef(oid), ' DEFERRABLE( INITIALLY DEFERRED)?$', '') AS definition
                    FROM pg_constraint
                    WHERE conrelid = \(literal(changesTable))::regclass AND condeferrable AND contype IN ('p', 'u', 'x')
                LOOP
                    EXECUTE format(
                        'ALTER TABLE %1$s DROP CONSTRAINT %2$I, ADD CONSTRAINT %2$I %3$s',
                        \(literal(changesTable)), deferrable_key.conname, deferrable_key.definition
                    );
                END LOOP;
            END;
            \(createVersionsTable);
            IF to_regprocedure(\(literal(readCommittedSignature))) IS NULL THEN
            \(createReadCommittedProcedure)
            END IF;
            """
    }

    /// Intact triggers are left alone, because a change would lock the table and clear the cache.
    private func createTriggers(for rule: ChangeFeed.Rule) -> String {
        let table = table(of: rule)
        let triggers = "SELECT FROM pg_trigger WHERE tgrelid = \(literal(table))::regclass"
        return """
            IF NOT EXISTS (\(triggers) AND tgname = '\(rule.name)' AND tgtype & \(Self.updateEventBit) = 0)
                OR NOT EXISTS (\(triggers) AND tgname = '\(rule.name)_update')
            THEN
            \(lockBeforeDroppingTriggers(of: rule))
                DROP TRIGGER IF EXISTS \(rule.name) ON \(table);
                DROP TRIGGER IF EXISTS \(rule.name)_update ON \(table);
                CREATE TRIGGER \(rule.name) AFTER INSERT OR DELETE ON \(table) FOR EACH ROW
                WHEN (\(insertOrDeleteCondition(for: rule)))
                EXECUTE FUNCTION \(function(of: rule));
                CREATE TRIGGER \(rule.name)_update AFTER UPDATE ON \(table) FOR EACH ROW
                WHEN (\(updateCondition(for: rule)))
                EXECUTE FUNCTION \(function(of: rule));
            END IF;
            IF NOT EXISTS (\(triggers) AND tgname = '\(rule.name)_truncate') THEN
                DROP TRIGGER IF EXISTS \(rule.name)_truncate ON \(table);
                CREATE TRIGGER \(rule.name)_truncate AFTER TRUNCATE ON \(table) EXECUTE FUNCTION \(function(of: rule));
            END IF;
            IF EXISTS (SELECT FROM pg_trigger WHERE tgfoid = \(literal(function(of: rule)))::regprocedure AND tgenabled <> 'A') THEN
                ALTER TABLE \(table) ENABLE ALWAYS TRIGGER \(rule.name), ENABLE ALWAYS TRIGGER \(rule.name)_update,
                    ENABLE ALWAYS TRIGGER \(rule.name)_truncate;
            END IF;
            """
    }

    /// Dropping a trigger locks the partitions before their table. Queries lock them in the opposite order, and would fail with a
    /// deadlock. The condition keeps a first installation from blocking reads.
    private func lockBeforeDroppingTriggers(of rule: ChangeFeed.Rule) -> String {
        """
        IF EXISTS (
            SELECT FROM pg_trigger
            WHERE tgrelid = to_regclass(\(literal(table(of: rule)))) AND tgfoid = to_regprocedure(\(literal(function(of: rule))))
        ) THEN
            LOCK TABLE \(table(of: rule)) IN ACCESS EXCLUSIVE MODE;
        END IF;
        """
    }

    /// The condition counts the rows that it accepts.
    private func insertOrDeleteCondition(for rule: ChangeFeed.Rule) -> String {
        "CASE WHEN \(isOverLimit(rule)) THEN false ELSE \(increment(setting: counter(of: rule))) IS NOT NULL END"
    }

    /// Only the function knows whether a row has changed. The condition limits how many rows PostgreSQL queues for it. It counts only a
    /// sample of them, chosen by their position, because changing a setting for every row would slow down bulk updates.
    private func updateCondition(for rule: ChangeFeed.Rule) -> String {
        """
        CASE
            WHEN \(isOverLimit(rule)) THEN false
            WHEN hashtid(OLD.ctid) % \(Self.rowsPerSample) <> 0 THEN true
            WHEN \(increment(setting: sampleCounter(of: rule)))::integer <= \(Self.comparedRowsMax / Self.rowsPerSample) THEN true
            ELSE set_config(\(counter(of: rule)), '\(Self.rowsMax + 1)', true) IS NOT NULL
        END
        """
    }

    private func isOverLimit(_ rule: ChangeFeed.Rule) -> String {
        "current_setting(\(counter(of: rule)), true) IN ('\(Self.rowsMax + 1)', 'all')"
    }
}
