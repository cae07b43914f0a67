"""The scenarios in which the instances differ. They start and end like those in `scenarios.py`."""

from catalog import (
    PRESENT_IDS,
    RAISE_PRICES,
    differences,
    expect_fresh,
    insert_sql,
    name,
    warm,
)
from service import (
    DISCARD_CHANGES,
    SCHEMA_SQL,
    TRANSACTION_BASE_ID,
    Service,
    manual_sql,
)
from waiting import expect, wait_until

# More than a quarter of a batch, so that polls skip the lower IDs.
DEFERRED_ROWS = 300
# About a quarter of the polls between two idle sweeps.
LATE_COMMIT_FETCHES_MAX = 50


def expect_feed_follows(service: Service) -> None:
    warm(service)
    service.database.execute(RAISE_PRICES)
    expect_fresh(service)


def remove_offers_rule(service: Service) -> None:
    """Leaves the database as the current release's migration does."""
    service.database.execute(f"BEGIN; {service.statements('canary').reversal}; {service.migration_sql}; COMMIT")


def added_cache(service: Service) -> None:
    """A canary's new cache is fresh while an old instance holds the feed, also after a rollback and a second attempt."""
    holder = service.holder()
    service.database.execute(service.statements("canary").migration)
    for _ in range(2):
        canary = service.add("canary")
        service.await_first_check()
        expect_feed_follows(service)
        expect(service.holder() is holder, "The feed has moved, so the canary was not tested.")

        service.stop(canary)
        service.database.execute(RAISE_PRICES)
        expect_fresh(service, rows="cache <> 'offers'")
    remove_offers_rule(service)
    service.database.execute("DELETE FROM peercache_changes WHERE cache = 'offers'")


def removed_cache(service: Service) -> None:
    """The holder's release has dropped a cache. An old instance keeps it fresh, even after the rule has been reversed."""
    service.holder()
    service.database.execute(service.statements("canary").migration)
    old = service.add("canary")
    expect_feed_follows(service)

    remove_offers_rule(service)
    wait_until("the old instance reports the missing trigger", lambda: old.status()["triggerProblems"])
    for _ in range(2):
        service.database.execute(RAISE_PRICES)
        wait_until("the instances are fresh", lambda: not differences(service))
    service.stop(old)


def added_ambiguous_rule(service: Service) -> None:
    """The holder lacks a canary's rule on `citext`, so it deletes that rule's row without any effect. The cache still becomes fresh."""
    database = service.database
    statements = service.statements("aliases")
    holder = service.holder()
    database.execute(f"CREATE TABLE aliases (name citext); {statements.migration}")
    canary = service.add("aliases")
    service.await_first_check()
    instance = service.instances[0]
    instance.request("get", cache="names", keys=[name(1)])

    canary.request("hang")
    hung = "SELECT pid FROM pg_stat_activity WHERE wait_event = 'PgSleep'"
    wait_until("the canary's poll hangs", lambda: database.execute(hung))
    database.execute(f"BEGIN; {RAISE_PRICES}; {DISCARD_CHANGES}; INSERT INTO aliases VALUES ($${name(1).upper()}$$); COMMIT")
    price = database.execute("SELECT price FROM products WHERE id = 1")
    wait_until("the name is fresh", lambda: instance.request("get", cache="names", keys=[name(1)]) == price)
    expect(service.holder() is holder, "The feed has moved, so the canary was not tested.")
    database.execute(f"SELECT pg_terminate_backend(pid) FROM ({hung}) AS hung")

    # A row can also be lost after the canary's last check as a standby, so it clears the cache again as the holder.
    query = "SELECT name FROM peercache_triggers WHERE version LIKE '% standby'"
    expect(database.execute(query), "The canary has not recorded that it cleared the cache as a standby.")
    service.make_holder(canary)
    wait_until("the new holder has cleared the cache", lambda: not database.execute(query))
    service.make_holder(service.add("current"))
    database.execute(f"BEGIN; {statements.reversal}; DROP TABLE aliases; {service.migration_sql}; {manual_sql()}; COMMIT; {RAISE_PRICES}")


def late_commit_below_deferred_rows(service: Service) -> None:
    """Many rows wait for another release's cache. A transaction that began before them does not wait for an idle sweep."""
    database = service.database
    holder = service.holder()
    deferred = f"""
        INSERT INTO peercache_changes OVERRIDING SYSTEM VALUE
        SELECT {TRANSACTION_BASE_ID} + number, 'offers', 'key', number FROM generate_series(1, {DEFERRED_ROWS}) AS number
    """
    with database.session() as first, database.session() as second:
        for product, session in enumerate([first, second], start=1):
            session.execute(f"BEGIN; {RAISE_PRICES} WHERE id = {product}")
        database.execute(deferred)
        wait_until("the rows are deferred", lambda: holder.status()["rejectedRows"] >= DEFERRED_ROWS)

        # The second commit follows a sweep, so it would have to wait for a whole interval.
        for session in (first, second):
            session.execute("COMMIT")
            before = holder.status()["fetches"]
            wait_until("the commit is applied", lambda: not first.execute("SELECT id FROM peercache_changes WHERE cache <> 'offers'"))
            fetches = holder.status()["fetches"] - before
            expect(fetches <= LATE_COMMIT_FETCHES_MAX, f"The late commit waited for {fetches} fetches.")
    database.execute("DELETE FROM peercache_changes WHERE cache = 'offers'")
    wait_until("the rows are forgotten", lambda: not holder.status()["rejectedRows"])


def other_database(service: Service) -> None:
    """The holder uses another migrated database. The other instances report that, and apply the changes of their own."""
    with service.database.other_database("other") as other:
        other.execute(f"{SCHEMA_SQL}; {insert_sql(PRESENT_IDS)}; {service.migration_sql}; {manual_sql()}")
        stray = service.add("current", other)
        service.make_holder(stray)
        instance = service.add("current")
        wait_until("the instance reports the mismatch", lambda: instance.status()["hasDatabaseMismatch"])
        log = instance.log.read_text()
        expect("database other" in log and "database postgres" in log, "The log does not name both databases.")

        service.database.execute(RAISE_PRICES)
        wait_until("the changes are applied", lambda: not service.database.execute("SELECT id FROM peercache_changes"))
        expect(stray.status()["isHolder"], "The feed has moved.")
        service.make_holder(instance)
        wait_until("the report ends", lambda: not instance.status()["triggerProblems"])
    # The stray instance may have loaded values from its database.
    service.database.execute("TRUNCATE products")


DEPLOY_SCENARIOS = (added_cache, removed_cache, added_ambiguous_rule, late_commit_below_deferred_rows, other_database)
