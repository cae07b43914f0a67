"""The scenarios that test the generated SQL. They start and end like those in `scenarios.py`."""

import contextlib
import time
from collections.abc import Iterator

from catalog import (
    NEAR_SECONDS,
    PRESENT_IDS,
    RAISE_PRICES,
    code,
    expect_fresh,
    insert_sql,
    triggers_sql,
    warm,
)
from service import DISCARD_CHANGES, HAND_WRITTEN_SQL, Service
from waiting import expect, wait_until

SAMPLES = '"Other schema"."it\'s ""odd"" \\"'
# For each column of the samples: how the database is given two rows' values, and how an application may spell them.
SAMPLE_VALUES = {
    "uuid": [(code(1), code(1).upper()), (code(2), code(2).upper())],
    "enum": [("red", "red"), ("green", "green")],
    "domain": [("1", "1"), ("2", "2")],
    "citext": [("Alice", "aLICE"), ("Bob", "bOB")],
    "caseless": [("Alice", "aLICE"), ("Bob", "bOB")],
    "char": [("ab", "ab   "), ("cd", "cd   ")],
    "numeric": [("1.50", "1.5"), ("2.00", "2")],
    "timestamp": [("2027-01-03 12:00Z", "2027-01-03 12:00:00 +0000"), ("2027-01-04 12:00Z", "2027-01-04T12:00:00Z")],
}
UNAMBIGUOUS_COLUMNS = ["uuid", "enum", "domain"]
PRODUCT_RULES = 4
SAMPLE_RULES = 2 * len(SAMPLE_VALUES) + 1
DELETED_ROWS = 200_000


def expect_problems(service: Service, count: int, text: str = "") -> None:
    def are_reported() -> bool:
        problems = service.holder().status()["triggerProblems"]
        return len(problems) == count and all(text in problem for problem in problems)

    wait_until(f"the feed reports {count} problems with the text '{text}'", are_reported)


@contextlib.contextmanager
def clearing(service: Service, rules: int) -> Iterator[None]:
    """Waits after the block until the feed has cleared the caches of this many rules, and has recorded their new versions."""
    query = "SELECT name, version FROM peercache_triggers"
    before = set(service.database.execute(query))
    yield
    wait_until("the feed has noticed the new triggers", lambda: len(set(service.database.execute(query)) - before) == rules)


def sample_prices(service: Service, row: int) -> dict[str, str]:
    """Returns the price of a row of the samples in each of their caches."""
    caches = [(column, kind) for column in SAMPLE_VALUES for kind in ("keys", "tags")] + [("uuid", "all")]
    instance = service.instances[0]
    return {
        f"{column} {kind}": instance.request("get", cache=f"{column} {kind}", keys=[SAMPLE_VALUES[column][row][1]])[0]
        for column, kind in caches
    }


def insert_sample_sql(row: int, part: int) -> str:
    values = ", ".join(f"'{values[row][0]}'" for values in SAMPLE_VALUES.values())
    return f"INSERT INTO {SAMPLES} VALUES ({part}, 100, {values})"


def expect_sample_price(service: Service, row: int, price: str) -> None:
    expect_fresh(service)
    stale = [cache for cache, cached in sample_prices(service, row).items() if cached != price]
    expect(not stale, f"These caches do not have the price {price}: {stale}")


def column_types(service: Service) -> None:
    """Every type's changes take effect. Only the types with several spellings clear their caches, which the log explains."""
    service.database.execute(f"TRUNCATE {SAMPLES}; {insert_sample_sql(0, part=1)}; {insert_sample_sql(1, part=1)}")
    for row in (0, 1):
        expect_sample_price(service, row, "100")

    # The second row's change is not recorded, so only a cleared cache shows it.
    service.database.execute(f"""
        BEGIN; UPDATE {SAMPLES} SET price = 300 WHERE "domain" = 2; {DISCARD_CHANGES}; COMMIT;
        UPDATE {SAMPLES} SET price = 200 WHERE "domain" = 1
    """)
    expect_sample_price(service, 0, "200")
    kept = {cache for cache, price in sample_prices(service, 1).items() if price == "100"}
    expect(kept == {f"{column} {kind}" for column in UNAMBIGUOUS_COLUMNS for kind in ("keys", "tags")}, f"These caches were kept: {kept}")
    expect("(citext) can have different text" in service.holder().log.read_text(), "The log does not explain the clearing.")


def unusual_writes(service: Service) -> None:
    """A role without privileges on the feed's tables, and with tables of the same name, writes rows that `to_jsonb` rejects."""
    service.database.execute(r"""
        ALTER TABLE products ADD notes json DEFAULT '"\u0000"';
        CREATE ROLE clerk;
        CREATE SCHEMA clerk AUTHORIZATION clerk CREATE TABLE peercache_changes (cache text, kind text, value text);
        GRANT ALL ON products TO clerk;
        SET ROLE clerk;
        CREATE TEMPORARY TABLE peercache_changes (cache text, kind text, value text);
        SET search_path = "$user";
        UPDATE public.products SET price = price + 1;
        DELETE FROM public.products WHERE id = 1
    """)
    expect_fresh(service)
    callable_functions = "SELECT proname FROM pg_proc WHERE prosecdef AND has_function_privilege('clerk', oid, 'EXECUTE')"
    expect(not service.database.execute(callable_functions), "Any role can use the functions in its own triggers.")
    service.database.execute("ALTER TABLE products DROP notes")


def bulk_writes(service: Service) -> None:
    """A transaction records `all` instead of many rows. A rollback takes that back, so later rows are recorded again."""
    changes = "SELECT kind, count(*) FROM peercache_changes WHERE cache = 'products' GROUP BY kind"
    insert_many = "INSERT INTO products (id, price) SELECT generate_series(1000, 6000), 0"
    with service.database.session() as session:
        recorded = session.execute(f"BEGIN; SAVEPOINT bulk; {insert_many}; {RAISE_PRICES}; {changes}")
        expect(recorded == ["all|1"], f"A bulk write recorded {recorded}.")
        recorded = session.execute(f"ROLLBACK TO bulk; {RAISE_PRICES}; {changes}; COMMIT")
        expect(recorded == [f"key|{len(PRESENT_IDS)}"], f"A small write after a rollback recorded {recorded}.")
        expect_fresh(service)

        # The cached products change only after the limit has been reached.
        session.execute(f"BEGIN; {insert_many}; DELETE FROM products WHERE id >= 1000; {RAISE_PRICES}; COMMIT")
        expect_fresh(service)
        recorded = session.execute(f"BEGIN; {RAISE_PRICES} WHERE id = 1; {changes}; COMMIT")
        expect(recorded == ["key|1"], f"The session's next transaction recorded {recorded}.")


def backlog_of_hand_written_triggers(service: Service) -> None:
    """The reader clears the cache instead of removing each key, which also reveals a change that was not recorded."""
    service.database.execute(f"""
        BEGIN; {RAISE_PRICES}; {DISCARD_CHANGES}; COMMIT;
        CREATE TABLE imports (id bigint);
        {triggers_sql("products", "id", table="imports")};
        INSERT INTO imports SELECT generate_series(1000, 13000);
        DROP TABLE imports
    """)
    price = service.database.execute("SELECT price FROM products WHERE id = 1")
    wait_until("the cache is cleared", lambda: service.instances[0].request("get", cache="products", keys=["1"]) == price)
    service.database.execute(RAISE_PRICES)


def backlog_of_small_transactions(service: Service) -> None:
    """The wide gaps between the IDs of different transactions do not count as a backlog."""
    with service.database.session() as session:
        session.execute(f"BEGIN; {RAISE_PRICES}; {DISCARD_CHANGES}; COMMIT")
        stale = service.instances[0].request("get", cache="products", keys=["1"])
        for instance in service.instances:
            instance.request("delayDeletions", isEnabled=True)
        for first in range(1000, 4000, 500):
            session.execute(f"INSERT INTO products (id, price) SELECT generate_series({first}, {first + 499}), 0")
        for instance in service.instances:
            instance.request("delayDeletions", isEnabled=False)
        wait_until("the feed has caught up", lambda: not session.execute("SELECT id FROM peercache_changes LIMIT 1"))
    time.sleep(NEAR_SECONDS)
    expect(service.instances[0].request("get", cache="products", keys=["1"]) == stale, "3,000 waiting rows cleared the cache.")
    service.database.execute(f"DELETE FROM products WHERE id >= 1000; {RAISE_PRICES}")


def logical_replication(service: Service) -> None:
    """The products are a subscriber's copy of a table in another database."""
    database = service.database
    source = " ".join(f"{key}={database.environment[f'PG{key.upper()}']}" for key in ("host", "port", "user", "password"))
    database.execute(f"""
        CREATE DATABASE source;
        \\connect source
        CREATE TABLE products (id bigint PRIMARY KEY, category integer, price integer NOT NULL, name text, code uuid);
        {insert_sql(PRESENT_IDS)};
        CREATE PUBLICATION products FOR TABLE products;
        SELECT pg_create_logical_replication_slot('products', 'pgoutput');
        \\connect postgres
        CREATE SUBSCRIPTION products CONNECTION '{source} dbname=source' PUBLICATION products WITH (create_slot = false, copy_data = false)
    """)
    for change, count in [(f"DELETE FROM products WHERE id = 1; {RAISE_PRICES}", len(PRESENT_IDS) - 1), ("TRUNCATE products", 0)]:
        database.execute(f"\\connect source\n{change}")
        expected = [f"{count}|{count}"]
        query = "SELECT count(*), count(*) FILTER (WHERE price > 100) FROM products"
        wait_until("the change is replicated", lambda query=query, expected=expected: database.execute(query) == expected)
        expect_fresh(service)

    with clearing(service, PRODUCT_RULES):
        database.execute("ALTER TABLE products ENABLE TRIGGER USER")
        expect_problems(service, PRODUCT_RULES, "a trigger is disabled")
    with clearing(service, PRODUCT_RULES):
        database.execute("DROP SUBSCRIPTION products")
    with clearing(service, PRODUCT_RULES):
        database.execute(service.migration_sql)
    expect_problems(service, 0)


def broken_triggers(service: Service) -> None:
    """Each fault lets writes succeed and is reported. Meanwhile the caches keep following the database."""
    trigger = service.database.execute("SELECT tgname FROM pg_trigger WHERE tgrelid = 'products'::regclass")[0]
    faults = [
        (f"DROP TRIGGER {trigger} ON products", 1, "a trigger is missing", service.migration_sql),
        ("ALTER TABLE products RENAME code TO other", 1, "a column of the rule", "ALTER TABLE products RENAME other TO code"),
        ("ALTER TABLE products DISABLE TRIGGER USER", PRODUCT_RULES, "a trigger is disabled", "ALTER TABLE products ENABLE TRIGGER USER"),
    ]
    for fault, count, text, repair in faults:
        with clearing(service, count):
            service.database.execute(f"{fault}; {RAISE_PRICES}")
            expect_problems(service, count, text)
        with clearing(service, count):
            service.database.execute(f"{RAISE_PRICES}; BEGIN; {repair}; COMMIT")
        expect_problems(service, 0)
        expect_fresh(service)

    service.database.execute(f"ALTER TABLE peercache_changes ENABLE ROW LEVEL SECURITY; {RAISE_PRICES}")
    expect_problems(service, PRODUCT_RULES + SAMPLE_RULES, "row-level security")
    price = service.database.execute("SELECT price FROM products WHERE id = 1")
    wait_until("the cache is cleared", lambda: service.instances[0].request("get", cache="products", keys=["1"]) == price)
    service.database.execute("ALTER TABLE peercache_changes DISABLE ROW LEVEL SECURITY")
    expect_problems(service, 0)


def disabled_update_trigger(service: Service) -> None:
    """Only the trigger for updates misses a change, and no check sees it disabled."""
    trigger = service.database.execute("SELECT tgname FROM pg_trigger WHERE tgrelid = 'products'::regclass AND tgname ~ 'tag.*update'")[0]
    with clearing(service, 1):
        service.database.execute(f"""
            BEGIN;
            ALTER TABLE products DISABLE TRIGGER {trigger};
            {RAISE_PRICES};
            ALTER TABLE products ENABLE ALWAYS TRIGGER {trigger};
            COMMIT
        """)


def recreated_tables(service: Service) -> None:
    """Each transaction changes the products without a trigger, so no check sees a fault. Repeating a migration changes nothing."""
    changes = [
        f"ALTER TABLE products DISABLE TRIGGER USER; {RAISE_PRICES}",
        """
            CREATE TABLE rebuilt (LIKE products INCLUDING ALL);
            INSERT INTO rebuilt SELECT id, category, price + 1, name, code FROM products;
            DROP TABLE products;
            ALTER TABLE rebuilt RENAME TO products
        """,
    ]
    for change in changes:
        with clearing(service, PRODUCT_RULES):
            service.database.execute(f"BEGIN; {change}; {service.migration_sql}; COMMIT")
        expect_fresh(service)

    triggers = "SELECT oid, xmin FROM pg_trigger ORDER BY oid"
    before = service.database.execute(triggers)
    service.database.execute(service.migration_sql)
    expect(service.database.execute(triggers) == before, "A repeated migration changed the triggers.")


def partitions(service: Service) -> None:
    """A partition that the table's owner adds later has the triggers, even for direct writes."""
    with clearing(service, SAMPLE_RULES):
        service.database.execute(f"""
            CREATE ROLE keeper;
            GRANT ALL ON SCHEMA public, "Other schema" TO keeper;
            ALTER TABLE {SAMPLES} OWNER TO keeper;
            {service.migration_sql};
            TRUNCATE {SAMPLES};
            SET ROLE keeper;
            CREATE TABLE second_part PARTITION OF {SAMPLES} FOR VALUES IN (2);
            {insert_sample_sql(0, part=2)}
        """)
    expect_sample_price(service, 0, "100")
    service.database.execute("UPDATE second_part SET price = 200")
    expect_sample_price(service, 0, "200")

    with clearing(service, SAMPLE_RULES):
        service.database.execute("ALTER TABLE second_part DISABLE TRIGGER USER")
        expect_problems(service, SAMPLE_RULES, "a trigger is disabled")
    with clearing(service, SAMPLE_RULES):
        service.database.execute(f"BEGIN; {service.migration_sql}; COMMIT")
    expect_problems(service, 0)
    expect_sample_price(service, 0, "200")

    with clearing(service, SAMPLE_RULES):
        service.database.execute(f"ALTER TABLE {SAMPLES} DETACH PARTITION second_part")
    expect_sample_price(service, 0, "not found")


def open_snapshot(service: Service) -> None:
    """While a snapshot keeps deleted rows, even a new holder's polls rarely read them. A commit with a lower ID is still found."""
    statistics = "SELECT idx_scan, idx_tup_read FROM pg_stat_user_indexes WHERE relname = 'peercache_changes'"

    def reads() -> list[int]:
        return [int(count) for count in service.database.execute(statistics)[0].split("|")]

    with service.database.session() as dump, service.database.session() as slow:
        dump.execute("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1")
        slow.execute(f"BEGIN; {RAISE_PRICES} WHERE id = 1")
        service.add_deleted_changes(DELETED_ROWS)
        service.stop(service.holder())
        service.holder()

        polls_at_takeover, _ = reads()
        wait_until("the new holder has polled", lambda: reads()[0] > polls_at_takeover + 20)
        first_polls, first_rows = reads()
        wait_until("the new holder has polled again", lambda: reads()[0] > first_polls + 40)
        polls, rows = reads()
        rows_per_poll = (rows - first_rows) / (polls - first_polls)
        expect(rows_per_poll < DELETED_ROWS / 2, f"A poll read {rows_per_poll:.0f} deleted rows on average.")

        warm(service)
        slow.execute("COMMIT")
        expect_fresh(service)


def reversal(service: Service) -> None:
    """The reversal keeps the table while hand-written triggers use it, and otherwise leaves nothing behind."""
    database = service.database
    objects = """
        SELECT relname FROM pg_class WHERE relname LIKE 'peercache%' AND relnamespace = 'public'::regnamespace AND relkind = 'r'
        UNION SELECT proname FROM pg_proc WHERE proname LIKE 'peercache%'
        UNION SELECT tgname FROM pg_trigger WHERE tgname LIKE 'peercache%'
        ORDER BY 1
    """
    remaining = database.execute(f"BEGIN; {service.reversal_sql}; {objects}; ROLLBACK")
    shared = ["peercache_changes", "peercache_read_committed", "peercache_triggers"]
    expect(remaining == ["peercache_changed", *shared], f"The reversal left {remaining}.")
    # Writes must not fail even if someone drops the table.
    database.execute(f"BEGIN; DROP TABLE peercache_changes; {RAISE_PRICES}; ROLLBACK")

    remaining = database.execute(f"DROP FUNCTION peercache_changed; {service.reversal_sql}; {service.reversal_sql}; {objects}")
    expect(not remaining, f"The reversal left {remaining}.")
    database.execute(RAISE_PRICES)
    service.install()
    database.execute(HAND_WRITTEN_SQL)
    service.await_first_check()
    expect_fresh(service)
    database.execute(RAISE_PRICES)


TRIGGER_SCENARIOS = (
    column_types,
    unusual_writes,
    bulk_writes,
    backlog_of_hand_written_triggers,
    backlog_of_small_transactions,
    logical_replication,
    broken_triggers,
    disabled_update_trigger,
    recreated_tables,
    partitions,
    open_snapshot,
    reversal,
)
