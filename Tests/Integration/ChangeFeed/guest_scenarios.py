"""The scenarios in which other programs must not notice the feed. They start and end like those in `scenarios.py`."""

import subprocess
from concurrent.futures import ThreadPoolExecutor

from catalog import ABSENT_IDS, RAISE_PRICES, expect_fresh, insert_sql
from scratch import (
    BOTH_KEYS,
    CHANGES,
    FEED_SCHEMA,
    PRODUCTS_SQL,
    RELEASE,
    expect_recorded,
    migrated_database,
)
from service import TRANSACTION_BASE_ID, Service
from trigger_scenarios import expect_problems
from waiting import expect, wait_until

MIGRATING_INSTANCES = 3
MIGRATION_ROUNDS = 18


def inserted_ids(service: Service) -> None:
    """`lastval()` returns the writer's own ID, also for a role without privileges on the feed's schema."""
    with migrated_database(service) as database:
        database.execute("CREATE ROLE importer; GRANT ALL ON products, products_id_seq TO importer")
        for role in ("postgres", "importer"):
            for write in ("SELECT WHERE false", RAISE_PRICES):
                insert = "INSERT INTO products (price) VALUES (1) RETURNING id"
                inserted, reported = database.execute(f"SET ROLE {role}; {insert}; {write}; SELECT lastval()")
                expect(inserted == reported, f"The role {role} inserted the ID {inserted}, but lastval() is {reported}.")
        error = database.error_of(f"{RAISE_PRICES}; SELECT lastval()")
        expect("not yet defined" in error, "A write without a sequence has defined lastval().")


def writer_settings(service: Service) -> None:
    """The triggers leave the writer's settings as they were. They use no type, function or operator from its `search_path`."""
    unusable = "RETURNS boolean LANGUAGE sql AS 'SELECT 1 / 0 = 1'"
    shadows = f"""
        CREATE SCHEMA own;
        CREATE FUNCTION own.texteq(text, text) {unusable};
        CREATE FUNCTION own.textne(text, text) {unusable};
        CREATE FUNCTION own.current_setting(text, boolean) {unusable};
        CREATE FUNCTION own.set_config(text, text, boolean) {unusable};
        CREATE OPERATOR own.= (LEFTARG = text, RIGHTARG = text, FUNCTION = own.texteq);
        CREATE OPERATOR own.<> (LEFTARG = text, RIGHTARG = text, FUNCTION = own.textne);
        CREATE TYPE own.text AS ENUM ();
        CREATE TYPE own.regclass AS ENUM ()
    """
    settings = {"search_path": "own, pg_catalog, public", "bytea_output": "escape", "DateStyle": "German, DMY", "TimeZone": "<+09>-09"}
    show = "; ".join(f"SHOW {name}" for name in settings)
    with migrated_database(service, f"{PRODUCTS_SQL}; {shadows}") as database, database.session() as session:
        session.execute("; ".join(f"SELECT pg_catalog.set_config('{name}', '{value}', false)" for name, value in settings.items()))
        for write, recorded in [("INSERT INTO products VALUES (1, 1)", BOTH_KEYS), (RAISE_PRICES, BOTH_KEYS), ("UPDATE products SET id = 1", [])]:
            expect_recorded(session, f"BEGIN; {write}", recorded)
            shown = session.execute(f"{show}; COMMIT; {show}")
            expect(shown == 2 * list(settings.values()), f"After `{write}`, the settings are {shown}.")


def restored_changes(service: Service) -> None:
    """A dump restores the triggers. A restored row whose ID a new transaction assigns again neither fails nor hides that write."""
    with migrated_database(service) as original, service.database.other_database("restored") as restored:
        original.execute("INSERT INTO products (price) VALUES (1)")
        restored.execute(subprocess.check_output([original.programs / "pg_dump"], env=original.environment, encoding="utf-8"))
        with restored.session() as session:
            expect_recorded(session, "UPDATE products SET price = price", [])
            taken = f"INSERT INTO {CHANGES} OVERRIDING SYSTEM VALUE SELECT {TRANSACTION_BASE_ID} + generate_series(1, 2), 'taken', 'all'"
            expect_recorded(session, f"BEGIN; {taken}; {RAISE_PRICES}; COMMIT", [*BOTH_KEYS, "taken|all|", "taken|all|"])


def replicated_clone(service: Service) -> None:
    """A subscriber of all tables, such as `pg_createsubscriber` makes, stays an exact copy. It records its own writes afterwards."""
    with migrated_database(service, name="original") as original, migrated_database(service, name="clone") as clone:
        source = " ".join(f"{key}={original.environment[f'PG{key.upper()}']}" for key in ("host", "port", "user", "password"))
        original.execute("CREATE PUBLICATION clone FOR ALL TABLES; SELECT pg_create_logical_replication_slot('clone', 'pgoutput')")
        options = "create_slot = false, copy_data = false"
        clone.execute(f"CREATE SUBSCRIPTION clone CONNECTION '{source} dbname=original' PUBLICATION clone WITH ({options})")

        original.execute(f"INSERT INTO products (price) VALUES (1); {RAISE_PRICES}")
        wait_until("the changes are replicated", lambda: clone.execute("SELECT price FROM products") == ["2"])
        changes = f"SELECT * FROM {CHANGES} ORDER BY id"
        expect(clone.execute(changes) == original.execute(changes), "The clone's triggers recorded the replicated writes again.")

        clone.execute("DROP SUBSCRIPTION clone")
        with clone.session() as session:
            expect_recorded(session, RAISE_PRICES, BOTH_KEYS)


def concurrent_migrations(service: Service) -> None:
    """Several instances install, repeat and reverse the migration together. Each round begins without the feed's schema."""
    statements = service.statements(RELEASE)
    styles = ["{}", "BEGIN; {}; COMMIT", "SET default_transaction_isolation = serializable; {}"]
    with service.database.other_database("scratch") as database, ThreadPoolExecutor(MIGRATING_INSTANCES) as pool:
        database.execute(f"{PRODUCTS_SQL}; INSERT INTO products (price) VALUES (1)")

        def run_together(sql: str) -> None:
            errors = list(pool.map(database.error_of, [sql] * MIGRATING_INSTANCES))
            expect(not any(errors), f"A concurrent migration failed: {errors}")

        for number in range(MIGRATION_ROUNDS):
            style = styles[number % len(styles)]
            run_together(style.format(statements.migration))
            run_together(style.format(statements.migration))
            with database.session() as session:
                expect_recorded(session, RAISE_PRICES, BOTH_KEYS)
            run_together(style.format(statements.reversal))
            database.execute(f"DROP SCHEMA {FEED_SCHEMA}")


def blocked_migration(service: Service) -> None:
    """Behind an open transaction, the migration and its reversal give up, so that the queries behind them proceed."""
    statements = service.statements(RELEASE)
    waiting = "SELECT pid FROM pg_locks WHERE NOT granted"
    with service.database.other_database("scratch") as database, database.session() as idle, ThreadPoolExecutor(1) as pool:
        database.execute(PRODUCTS_SQL)
        for sql in statements:
            idle.execute("BEGIN; INSERT INTO products (price) VALUES (1)")
            blocked = pool.submit(database.error_of, f"SET lock_timeout = 0; {sql}")
            try:
                wait_until("the statement waits or has ended", lambda blocked=blocked: blocked.done() or database.execute(waiting))
                database.execute("INSERT INTO products (price) VALUES (2)")
                wait_until("the statement has ended", blocked.done)
            finally:
                idle.execute("COMMIT")
            expect("retry the migration" in blocked.result(), f"The error does not say to retry: {blocked.result()}")
            timeout = database.execute(f"BEGIN; SET LOCAL lock_timeout = '1h'; {sql}; SHOW lock_timeout; COMMIT")
            expect(timeout == ["1h"], f"The rest of the transaction has the lock_timeout {timeout}.")


def serializable_connection(service: Service) -> None:
    """A serializable poll between two transactions would make the first one fail, although they can be ordered."""
    database = service.database
    reconnect = "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'feed'"
    database.execute("ALTER PROCEDURE peercache_read_committed RENAME TO hidden")
    database.execute(f"CREATE TABLE orders (id integer); ALTER ROLE feed SET default_transaction_isolation = serializable; {reconnect}")
    expect_problems(service, 1, "SERIALIZABLE")
    database.execute("ALTER PROCEDURE hidden RENAME TO peercache_read_committed")
    expect_problems(service, 0)

    failures = service.total("databaseFailures")
    with database.session() as first:
        first.execute("BEGIN ISOLATION LEVEL SERIALIZABLE; SELECT count(*) FROM orders")
        database.execute("BEGIN ISOLATION LEVEL SERIALIZABLE; INSERT INTO orders VALUES (1); COMMIT")
        database.execute(RAISE_PRICES)
        expect_fresh(service)
        first.execute(f"{insert_sql(ABSENT_IDS)}; COMMIT")
    expect_fresh(service)
    expect(service.total("databaseFailures") == failures, "The feed's queries failed.")
    database.execute(f"DROP TABLE orders; ALTER ROLE feed RESET default_transaction_isolation; {reconnect}; {RAISE_PRICES}")


GUEST_SCENARIOS = (
    inserted_ids,
    writer_settings,
    restored_changes,
    replicated_clone,
    concurrent_migrations,
    blocked_migration,
    serializable_connection,
)
