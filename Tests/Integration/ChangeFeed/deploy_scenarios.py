"""The scenarios in which the instances differ. They start and end like those in `scenarios.py`."""

from catalog import (
    PRESENT_IDS,
    RAISE_PRICES,
    differences,
    expect_fresh,
    insert_sql,
    warm,
)
from service import SCHEMA_SQL, Service, manual_sql
from waiting import expect, wait_until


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


DEPLOY_SCENARIOS = (added_cache, removed_cache, other_database)
