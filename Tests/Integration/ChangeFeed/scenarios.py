"""The scenarios. Each one starts with all values cached. After it, `run` checks that every cached value equals the database."""

import random
import signal
from collections.abc import Callable

from catalog import (
    ABSENT_IDS,
    IDS,
    RAISE_PRICES,
    code,
    differences,
    expect_fresh,
    insert_sql,
    name,
    triggers_sql,
    warm,
)
from deploy_scenarios import DEPLOY_SCENARIOS
from guest_scenarios import GUEST_SCENARIOS
from instance import Instance
from migration_scenarios import MIGRATION_SCENARIOS
from service import DISCARD_CHANGES, Service
from trigger_scenarios import TRIGGER_SCENARIOS
from waiting import expect, wait_until

OUTBOX_IDS = "SELECT id FROM peercache_changes ORDER BY id"


def delay_acknowledgements(service: Service, *, is_enabled: bool) -> None:
    for instance in service.instances:
        instance.request("delayDeletions", isEnabled=is_enabled)


def without_triggers(service: Service) -> None:
    """Shows that the other scenarios can fail, because values and absences stay stale unless the feed invalidates them."""
    service.database.execute(f"BEGIN; {RAISE_PRICES}; {insert_sql(ABSENT_IDS)}; {DISCARD_CHANGES}; COMMIT")
    stale = differences(service)
    caches = {difference.cache for difference in stale}
    expect(caches == {"products", "names", "codes", "lists", "pages"}, f"Only these caches kept their values: {caches}")
    expect(any(difference.cached is None for difference in stale), "No absence was cached.")
    service.database.execute(RAISE_PRICES)


def inserts_and_deletes(service: Service) -> None:
    service.database.execute(insert_sql(ABSENT_IDS))
    expect_fresh(service)
    service.database.execute("DELETE FROM products WHERE id <= 3")


def key_updates(service: Service) -> None:
    """Changes each kind of key and a tag. Both the old and the new one must be invalidated."""
    unused = ABSENT_IDS[0]
    service.database.execute(f"""
        UPDATE products SET id = {unused} WHERE id = 1;
        UPDATE products SET name = $${name(unused)}$$, code = '{code(unused)}' WHERE id = 2;
        UPDATE products SET category = 4 WHERE id = 3;
        UPDATE products SET category = NULL, name = NULL WHERE id = 5
    """)


def truncate(service: Service) -> None:
    service.database.execute("TRUNCATE products")


def out_of_order_commits(service: Service) -> None:
    """The outbox rows with the lower IDs become visible after the feed has acknowledged higher ones."""
    with service.database.session() as slow:
        slow.execute(f"BEGIN; {RAISE_PRICES} WHERE id = 1")
        service.database.execute(f"{RAISE_PRICES} WHERE id = 2")
        expect_fresh(service)
        slow.execute("COMMIT")


def rollbacks(service: Service) -> None:
    """Rollbacks leave gaps in the outbox's IDs, for which the feed must not wait."""
    service.database.execute(f"""
        BEGIN; {RAISE_PRICES}; ROLLBACK;
        BEGIN; {RAISE_PRICES} WHERE id = 1; SAVEPOINT partial; TRUNCATE products; ROLLBACK TO partial; {RAISE_PRICES} WHERE id = 2; COMMIT
    """)


def malformed_rows(service: Service) -> None:
    """More than a batch of unusable rows precedes the valid ones."""
    service.database.execute("""
        INSERT INTO peercache_changes (cache, kind, value) VALUES
            ('products', 'key', 'seven'), ('products', 'key', NULL), ('products', 'row', '7'), ('codes', 'key', '7'), ('lists', 'tag', NULL);
        INSERT INTO peercache_changes (cache, kind, value) SELECT 'unknown', 'key', generate_series(1, 1500)
    """)
    unusable = service.database.execute(OUTBOX_IDS)
    expect(len(unusable) == 1505, "The feed deleted rows that it could not apply.")
    service.database.execute(RAISE_PRICES)
    expect_fresh(service, rows=f"id > {unusable[-1]}")

    wait_until("the feed reports the unusable rows", lambda: service.total("rejectedRows") == len(unusable))
    expect(service.database.execute(OUTBOX_IDS) == unusable, "The feed deleted rows that it could not apply.")
    service.database.execute("DELETE FROM peercache_changes")
    wait_until("the feed reports no unusable rows", lambda: service.total("rejectedRows") == 0)


def database_restart(service: Service) -> None:
    """The database crashes with unacknowledged rows, and stays down until the feed has retried."""
    failures = service.total("databaseFailures")
    delay_acknowledgements(service, is_enabled=True)
    service.database.execute(f"{RAISE_PRICES} WHERE id % 2 = 0")
    service.database.crash()
    delay_acknowledgements(service, is_enabled=False)
    wait_until("the feed reports the outage", lambda: service.total("databaseFailures") >= failures + 3)
    service.database.start()
    service.database.execute(f"{RAISE_PRICES} WHERE id % 2 = 1")
    # Until all instances have learned the database's new identity, they read the rows beside the holder.
    service.await_single_reader()


def killed_holder(service: Service) -> None:
    """The holder is killed between invalidating and acknowledging, so its successor must apply the same rows again."""
    delay_acknowledgements(service, is_enabled=True)
    service.database.execute(f"{RAISE_PRICES} WHERE id % 2 = 0")
    holder = wait_until("the holder is about to acknowledge", lambda: service.find("delayedDeletions"))
    service.instances.remove(holder)

    # Only a second invalidation of the unacknowledged rows can reveal this change. The lock keeps a successor from fetching them earlier.
    with service.database.session() as session:
        session.execute("BEGIN; LOCK peercache_changes")
        holder.kill()
        expect(session.execute(OUTBOX_IDS), "The rows were acknowledged before the kill.")
        warm(service)
        session.execute(f"{RAISE_PRICES} WHERE id % 2 = 0; {DISCARD_CHANGES}; COMMIT")
    service.database.execute(f"{RAISE_PRICES} WHERE id % 2 = 1")
    delay_acknowledgements(service, is_enabled=False)


def paused_peer(service: Service) -> None:
    """The healthy instances follow the database while a peer is stopped. That peer must not bring old values back."""
    holder = service.holder()
    paused = random.choice([instance for instance in service.instances if instance is not holder])
    service.instances.remove(paused)
    paused.process.send_signal(signal.SIGSTOP)
    # The second change arrives while the first one may still be unconfirmed.
    for remainder in (0, 1):
        service.database.execute(f"{RAISE_PRICES} WHERE id % 2 = {remainder}")
        wait_until("the healthy instances are fresh", lambda: not differences(service))
    paused.process.send_signal(signal.SIGCONT)
    service.instances.append(paused)
    service.scale_to(len(service.instances))


def hung_query(service: Service) -> None:
    """The only instance gives up a poll that ignores its cancellation."""
    holder = service.holder()
    service.make_holder(holder)
    warm(service)
    holder.request("hang")
    hung = "SELECT pid FROM pg_stat_activity WHERE wait_event = 'PgSleep'"
    wait_until("the poll hangs", lambda: service.database.execute(hung))
    service.database.execute(RAISE_PRICES)
    expect_fresh(service)
    expect(service.database.execute(f"SELECT pg_terminate_backend(pid) FROM ({hung}) AS hung") == ["t"], "The poll ended by itself.")


def write_until(service: Service, description: str, condition: Callable[[], object]) -> None:
    """Changes and reads random products until the condition holds."""
    with service.database.session() as session:

        def step() -> object:
            product = random.choice(IDS)
            upsert = f"{insert_sql([product], random.randrange(1_000_000))} ON CONFLICT (id) DO UPDATE SET price = excluded.price"
            session.execute(random.choice([upsert, upsert, f"DELETE FROM products WHERE id = {product}"]))
            for instance in service.instances:
                instance.request("get", cache="pages", keys=[str(key) for key in random.sample(IDS, 8)])
            return condition()

        wait_until(description, step)


def replace(service: Service, old: Instance) -> None:
    new = service.launch("next")
    write_until(service, f"{new.name} is ready", lambda: new.status()["isReady"])
    service.instances.append(new)
    service.instances.remove(old)
    old.process.terminate()
    write_until(service, f"{old.name} has exited", lambda: old.process.poll() is not None)
    expect(old.process.returncode == 0, f"{old.name} exited with status {old.process.returncode}.")


def clear_offers(service: Service) -> None:
    """Removes the values that the canaries of other scenarios have left on their peers. No trigger has invalidated those since."""
    instance = service.add("next")
    service.database.execute("INSERT INTO peercache_changes (cache, kind) VALUES ('offers', 'all')")
    wait_until("the offers are cleared", lambda: not service.database.execute("SELECT id FROM peercache_changes WHERE cache = 'offers'"))
    service.stop(instance)


def rolling_deploy(service: Service) -> None:
    """The next release replaces all instances under writes. It adds a hand-written trigger for a cache that the old release lacks."""
    clear_offers(service)
    service.database.execute(triggers_sql("offers", "id"))
    service.database.execute(f"{RAISE_PRICES} WHERE id = 1")
    wait_until("the feed reports the unknown cache", lambda: service.total("rejectedRows"))

    for old in random.sample(service.instances, len(service.instances)):
        replace(service, old)
        # Check after each step, because a later write of the same product would hide a lost invalidation.
        expect_fresh(service)


SCENARIOS = {
    scenario.__name__.replace("_", "-"): scenario
    for scenario in (
        without_triggers,
        inserts_and_deletes,
        key_updates,
        truncate,
        out_of_order_commits,
        rollbacks,
        malformed_rows,
        *TRIGGER_SCENARIOS,
        *GUEST_SCENARIOS,
        *MIGRATION_SCENARIOS,
        *DEPLOY_SCENARIOS,
        database_restart,
        killed_holder,
        paused_peer,
        hung_query,
        # This scenario is last, because it changes the release.
        rolling_deploy,
    )
}
