"""The scenarios about which writes count, and about changes of the schema. They start and end like those in `scenarios.py`."""

import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from catalog import PRESENT_IDS, RAISE_PRICES, differences, expect_fresh, warm
from scratch import (
    BOTH_KEYS,
    CHANGES,
    FEED_SCHEMA,
    PRODUCTS_SQL,
    expect_recorded,
    migrated_database,
)
from service import Service
from trigger_scenarios import clearing, expect_problems
from waiting import expect, wait_until

EARLIER_MIGRATION_SQL = Path(__file__).with_name("earlier-release.sql").read_text(encoding="utf-8")
RAISE_VIEWS = "UPDATE products SET views = views + 1"
# Two values of each type. Most of the types have no equality operator, or one that ignores the difference.
PRICES = {
    "json": (r"""'"\u0000"'""", "'{}'"),
    "json[]": ("ARRAY['1'::json]", "ARRAY['2'::json]"),
    "point": ("'(1,1)'", "'(1,2)'"),
    "box": ("'(0,0,1,1)'", "'(1,1,2,2)'"),
    "numeric": ("1.0", "1.00"),
    "text": ("repeat('a', 1000000)", "repeat('a', 999999) || 'b'"),
    "integer": ("NULL", "1"),
}
FIRST_VERSION_WITH_VIRTUAL_COLUMNS = 180_000
# `PostgreSQLStatements.rowsMax`.
RECORDED_ROWS_MAX = 1_000
# `PostgreSQLStatements.comparedRowsMax`, divided by `rowsPerSample`.
SAMPLES_MAX = 1_000


def has_virtual_columns(service: Service) -> bool:
    return int(service.database.execute("SHOW server_version_num")[0]) >= FIRST_VERSION_WITH_VIRTUAL_COLUMNS


def unchanged_rows(service: Service) -> None:
    """Equal rows are neither recorded nor counted towards the limit. A rule that watches columns also skips changes of the others."""
    with migrated_database(service) as database, database.session() as session:
        session.execute("INSERT INTO products (price) SELECT generate_series(1, 1500)")
        reimport = "INSERT INTO products SELECT * FROM products ON CONFLICT (id) DO UPDATE SET price = excluded.price"
        expect_recorded(session, reimport, [])
        expect_recorded(session, f"BEGIN; {reimport}; {RAISE_PRICES} WHERE id = 1; COMMIT", BOTH_KEYS)
        expect_recorded(session, f"{RAISE_VIEWS} WHERE id = 1", ["products|key|1"])
        expect_recorded(session, RAISE_VIEWS, ["products|all|"])
        expect_recorded(session, RAISE_PRICES, ["offers|all|", "products|all|"])
        keys_and_all = ["products|all|", *sorted(f"products|key|{product}" for product in range(1, RECORDED_ROWS_MAX + 1))]
        in_order = "DO $$ BEGIN FOR product IN 1..1500 LOOP UPDATE products SET views = 0 WHERE id = product; END LOOP; END $$"
        expect_recorded(session, f"BEGIN ISOLATION LEVEL SERIALIZABLE; {in_order}; COMMIT", keys_and_all)
        expect_recorded(session, "UPDATE products SET id = 0 WHERE id = 1", sorted([*BOTH_KEYS, "offers|key|0", "products|key|0"]))
        expect_recorded(session, "INSERT INTO products VALUES (1)", BOTH_KEYS)
        expect_recorded(session, "DELETE FROM products WHERE id = 1", BOTH_KEYS)


def huge_update(service: Service) -> None:
    """The triggers stop queueing rows at their limit, and clear the caches instead. The counters skip most of the way there."""
    counters = "SELECT 'peercache.' || proname || '_samples' AS name FROM pg_proc WHERE proname ~ '^peercache_key'"
    with migrated_database(service) as database, database.session() as session:
        session.execute("INSERT INTO products (price) SELECT generate_series(1, 10000)")
        for samples_left, recorded in [(50, []), (1, ["offers|all|", "products|all|"])]:
            skip = f"DO $$ BEGIN PERFORM set_config(name, '{SAMPLES_MAX - samples_left}', true) FROM ({counters}) AS counters; END $$"
            expect_recorded(session, f"BEGIN; {skip}; UPDATE products SET price = price; COMMIT", recorded)


def large_values(service: Service) -> None:
    """An update of a small column reads no large value of its row, with or without watched columns."""
    table = f"{PRODUCTS_SQL}; ALTER TABLE products ADD title text, ADD document text, ALTER document SET STORAGE EXTERNAL"
    blocks_read = "SELECT pg_stat_get_xact_blocks_fetched(reltoastrelid) FROM pg_class WHERE relname = 'products'"
    with migrated_database(service, table) as database:
        database.execute("INSERT INTO products (price, document) VALUES (1, repeat('a', 1000000))")
        for update in (RAISE_VIEWS, RAISE_PRICES, "UPDATE products SET title = 'new'"):
            blocks = database.execute(f"BEGIN; {update}; {blocks_read}; COMMIT")
            expect(blocks == ["0"], f"`{update}` read {blocks} blocks of the document.")
        with database.session() as session:
            expect_recorded(session, "UPDATE products SET document = document || ''", [])
            expect_recorded(session, "UPDATE products SET document = repeat('b', 1000000)", ["products|key|1"])


def failing_virtual_column(service: Service) -> None:
    """A virtual column that divides by zero fails no write, whether it was added before or after the migration."""
    if not has_virtual_columns(service):
        print("skipped because this version has no virtual columns, ", end="")
        return
    add_column = "ALTER TABLE products ADD {} integer GENERATED ALWAYS AS (price / views) VIRTUAL"
    with migrated_database(service, f"{PRODUCTS_SQL}; {add_column.format('early')}") as database, database.session() as session:
        for change in (add_column.format("late"), "ALTER TABLE products DROP early", "ALTER TABLE products DROP late"):
            expect_recorded(session, "INSERT INTO products (id, price) VALUES (1, 1)", BOTH_KEYS)
            expect_recorded(session, "UPDATE products SET price = price", [])
            expect_recorded(session, RAISE_PRICES, BOTH_KEYS)
            expect_recorded(session, RAISE_VIEWS, ["products|key|1"])
            expect_recorded(session, "DELETE FROM products", BOTH_KEYS)
            database.execute(change)


def compared_types(service: Service) -> None:
    """Every type can be compared on one connection, also in a partition that has its columns in another order."""
    partitioned = """
        CREATE TABLE products (id integer, price integer, views integer) PARTITION BY LIST (id);
        CREATE TABLE early PARTITION OF products FOR VALUES IN (2)
    """
    with migrated_database(service, partitioned) as database, database.session() as session:
        session.execute("""
            CREATE TABLE reordered (views integer, price integer, id integer);
            ALTER TABLE products ATTACH PARTITION reordered FOR VALUES IN (1);
            INSERT INTO products VALUES (1, 1, 1)
        """)
        for column_type, (first, second) in PRICES.items():
            session.execute(f"ALTER TABLE products ALTER price TYPE {column_type} USING NULL; UPDATE products SET price = {first}")
            expect_recorded(session, f"UPDATE products SET price = {first}", [])
            expect_recorded(session, RAISE_VIEWS, ["products|key|1"])
            expect_recorded(session, f"UPDATE reordered SET price = {second}", BOTH_KEYS)


def columns_named_old_and_new(service: Service) -> None:
    """The columns' names do not hide the rows `OLD` and `NEW` from the triggers, also after a dump has been restored."""
    table = f"{PRODUCTS_SQL}; ALTER TABLE products ADD old text, ADD new boolean; INSERT INTO products (price) VALUES (1)"
    with migrated_database(service, table) as original, service.database.other_database("restored") as restored:
        restored.execute(subprocess.check_output([original.programs / "pg_dump"], env=original.environment, encoding="utf-8"))
        for database in (original, restored):
            with database.session() as session:
                expect_recorded(session, "UPDATE products SET price = price", [])
                expect_recorded(session, "UPDATE products SET new = true", ["products|key|1"])
                expect_recorded(session, RAISE_PRICES, BOTH_KEYS)


def changed_columns(service: Service) -> None:
    """An open connection records single keys after its columns have changed their types. A missing column fails no write."""
    with migrated_database(service) as database, database.session() as pooled:
        expect_recorded(pooled, "INSERT INTO products (price) VALUES (1)", BOTH_KEYS)
        expect_recorded(pooled, RAISE_PRICES, BOTH_KEYS)
        database.execute("ALTER TABLE products ALTER id TYPE bigint, ALTER price TYPE numeric, ADD added integer DEFAULT 7")
        expect_recorded(pooled, "UPDATE products SET price = price", [])
        expect_recorded(pooled, RAISE_VIEWS, ["products|key|1"])
        expect_recorded(pooled, "UPDATE products SET added = 8", ["products|key|1"])
        for write in (RAISE_PRICES, "DELETE FROM products", "INSERT INTO products VALUES (1)"):
            expect_recorded(pooled, write, BOTH_KEYS)

        database.execute("ALTER TABLE products DROP price")
        expect_recorded(pooled, RAISE_VIEWS, BOTH_KEYS)
        expect_recorded(pooled, "UPDATE products SET views = views", ["offers|key|1"])


def failing_trigger(service: Service) -> None:
    """No check can see the renamed column, but the feed reports why the cache was cleared."""
    errors = service.total("triggerErrors")
    with clearing(service, 1):
        renamed = f"ALTER TABLE products RENAME code TO other; {RAISE_PRICES}; ALTER TABLE products RENAME other TO code"
        service.database.execute(f"BEGIN; {renamed}; COMMIT")
    expect_fresh(service)
    expect(service.total("triggerErrors") > errors, "The error was not counted.")
    expect('SQLSTATE "42703"' in service.holder().log.read_text(), "The log does not name the error.")


def generated_columns(service: Service) -> None:
    """A stored column works like any other. A virtual one is reported, and its cache keeps following the database."""
    database = service.database
    with clearing(service, 1):
        database.execute("BEGIN; ALTER TABLE products RENAME code TO source; ALTER TABLE products ADD code uuid; COMMIT")
    for storage, problems in [("STORED", 0), ("", 1)] if has_virtual_columns(service) else [("STORED", 0)]:
        with clearing(service, 1):
            database.execute(f"ALTER TABLE products DROP code, ADD code uuid GENERATED ALWAYS AS (source) {storage}")
        expect_problems(service, problems, "virtual generated column")
        differences(service)
        database.execute(RAISE_PRICES)
        wait_until("the instances are fresh", lambda: not differences(service))
    with clearing(service, 1):
        database.execute("BEGIN; ALTER TABLE products DROP code; ALTER TABLE products RENAME source TO code; COMMIT")
    expect_problems(service, 0)


def narrow_table(service: Service) -> None:
    """The migration accepts a hand-written table whose IDs have only four bytes."""
    table = f"CREATE SCHEMA {FEED_SCHEMA} CREATE TABLE peercache_changes (id serial PRIMARY KEY, cache text, kind text, value text)"
    with migrated_database(service, f"{PRODUCTS_SQL}; {table}") as database, database.session() as session:
        expect_recorded(session, "INSERT INTO products (price) VALUES (1)", BOTH_KEYS)


def deferrable_keys(service: Service) -> None:
    """The migration accepts a hand-written table whose keys are deferrable, and keeps its rows."""
    columns = "id bigserial PRIMARY KEY DEFERRABLE, cache text, kind text, value text, UNIQUE (id, cache) DEFERRABLE INITIALLY DEFERRED"
    table = f"CREATE SCHEMA {FEED_SCHEMA} CREATE TABLE peercache_changes ({columns}); INSERT INTO {CHANGES} (cache) VALUES ('waiting')"
    with migrated_database(service, f"{PRODUCTS_SQL}; {table}") as database, database.session() as session:
        expect(session.execute(f"SELECT cache FROM {CHANGES}") == ["waiting"], "The migration lost a row.")
        expect_recorded(session, "INSERT INTO products (price) VALUES (1)", BOTH_KEYS)


def earlier_triggers(service: Service) -> None:
    """The triggers of an earlier release work, and the migration upgrades them without losing a row. So does a rollback of it."""
    database = service.database
    pending = "SELECT id, kind, value FROM peercache_changes WHERE cache = 'products' ORDER BY id"
    with clearing(service, 1):
        database.execute(f"BEGIN; {service.statements('benchmark').reversal}; {EARLIER_MIGRATION_SQL}; COMMIT")
    expect_problems(service, 0)
    warm(service)
    database.execute(RAISE_PRICES)
    expect_fresh(service)

    for instance in service.instances:
        instance.request("delayDeletions", isEnabled=True)
    before = database.execute(f"UPDATE products SET price = price; {pending}")
    expect(len(before) == len(PRESENT_IDS), "The earlier triggers are not installed, because unchanged rows were skipped.")
    after = database.execute(f"{service.migration_sql}; UPDATE products SET price = price; {pending}")
    expect(after == before, "The upgrade changed the waiting rows, or did not replace the triggers.")
    for instance in service.instances:
        instance.request("delayDeletions", isEnabled=False)
    expect_fresh(service)

    for migration in (EARLIER_MIGRATION_SQL, service.migration_sql):
        warm(service)
        recorded = database.execute(f"{migration}; BEGIN; {RAISE_PRICES}; {pending}; COMMIT")
        expect(len(recorded) == len(PRESENT_IDS), f"A write after the migration recorded {recorded}.")
        expect_fresh(service)
        expect_problems(service, 0)


def partitions_under_load(service: Service) -> None:
    """A write locks a table before its partitions. The upgrade and the reversal keep that order, so they cause no deadlock."""
    partitioned = """
        CREATE TABLE products (id integer, price integer) PARTITION BY LIST (id);
        CREATE TABLE others PARTITION OF products DEFAULT
    """
    waiting = "SELECT pid FROM pg_locks WHERE NOT granted"
    with service.database.other_database("scratch") as database, database.session() as writer, ThreadPoolExecutor(1) as pool:
        database.execute(f"{partitioned}; {EARLIER_MIGRATION_SQL}")
        for sql in service.statements("benchmark"):
            writer.execute("BEGIN; LOCK TABLE ONLY products IN ROW EXCLUSIVE MODE")
            blocked = pool.submit(database.error_of, sql)
            wait_until("the statement waits or has ended", lambda blocked=blocked: blocked.done() or database.execute(waiting))
            writer.execute("LOCK TABLE others IN ROW EXCLUSIVE MODE NOWAIT; INSERT INTO products VALUES (1, 1); COMMIT")
            # On a slow machine, the first attempt can time out.
            if blocked.result():
                database.execute(sql)


MIGRATION_SCENARIOS = (
    unchanged_rows,
    huge_update,
    large_values,
    failing_virtual_column,
    compared_types,
    columns_named_old_and_new,
    changed_columns,
    failing_trigger,
    generated_columns,
    narrow_table,
    deferrable_keys,
    earlier_triggers,
    partitions_under_load,
)
