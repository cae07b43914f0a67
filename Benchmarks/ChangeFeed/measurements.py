"""The measurements of the change feed's benchmark. Each prints its rows of the table."""

import contextlib
import itertools
import math
import os
import random
import re
import resource
import statistics
import subprocess
import time
from collections.abc import Callable, Iterator
from pathlib import Path

from catalog import NEAR_SECONDS, RAISE_PRICES, triggers_sql
from instance import Instance
from postgres import Session
from scratch import migrated_database
from service import STORE_MEBIBYTES, Service
from waiting import Failure, expect, wait_until

INSTANCES = 5
# Only the latency probe changes these products. There are many, so that every instance owns some.
PROBE_IDS = range(-100, 0)
# The feed's default poll interval. A random pause of up to this length keeps the probes from falling into step with the feed.
POLL_SECONDS = 0.05
CHECKED_PAGES = 500
# Tombstones can fill the store. The rest is less than a million fetched rows would take.
GROWTH_MEBIBYTES_MAX = STORE_MEBIBYTES + 32
BULK_ROWS = 50_000
BULK_ROUNDS = 5
BULK_SLOWDOWN_MAX = 3
NEXT_CHANGE_SECONDS_MAX = 2
DELETED_ROWS = 1_000_000
CORE_SHARE_MAX = 0.05


def report(load: str, measurement: str, result: str) -> None:
    print(f"| {load} | {measurement} | {result} |", flush=True)


def report_latencies(load: str, seconds: list[float]) -> None:
    ordered = sorted(seconds)
    figures = [f"{1000 * ordered[math.ceil(share * len(ordered)) - 1]:,.0f}" for share in (0.5, 0.99, 1)]
    report(load, "commit until all are fresh: p50 / p99 / max", f"{' / '.join(figures)} ms ({len(ordered)} samples)")


def time_bulk_update(session: Session, table: str, assignment: str = "price = price + 1") -> float:
    start = time.monotonic()
    session.execute(f"UPDATE {table} SET {assignment} WHERE id BETWEEN 1 AND {BULK_ROWS}")
    return time.monotonic() - start


def report_slowdown(load: str, untracked: list[float], tracked: list[float]) -> None:
    without, with_trigger = statistics.median(untracked), statistics.median(tracked)
    slowdown = with_trigger / without
    report(load, "duration without / with the trigger", f"{without:.2f} / {with_trigger:.2f} s ({slowdown:.2f} times)")
    expect(slowdown <= BULK_SLOWDOWN_MAX, f"The trigger made the update more than {BULK_SLOWDOWN_MAX} times slower.")


def resident_mebibytes(instance: Instance) -> float:
    pages = int(Path(f"/proc/{instance.process.pid}/statm").read_text().split()[1])
    return pages * resource.getpagesize() / 2**20


def cpu_seconds(process_ids: list[str]) -> float:
    ticks = 0
    for process_id in process_ids:
        fields = Path(f"/proc/{process_id}/stat").read_text().rpartition(")")[2].split()
        user, system = fields[11:13]
        ticks += int(user) + int(system)
    return ticks / os.sysconf("SC_CLK_TCK")


def updates_per_second(pgbench: subprocess.Popen[str]) -> float:
    output, _ = pgbench.communicate()
    rate = re.search(r"^tps = ([\d.]+)", output, flags=re.MULTILINE)
    if pgbench.returncode != 0 or rate is None:
        raise Failure(f"pgbench failed: {output}")
    return float(rate[1])


class Benchmark:
    def __init__(self, service: Service, session: Session, rows: int) -> None:
        self._service = service
        self._session = session
        self._rows = rows
        self._probe_ids = itertools.cycle(PROBE_IDS)

    def prepare(self) -> None:
        self._service.database.execute(f"""
            INSERT INTO products (id, price) SELECT generate_series({PROBE_IDS[0]}, {max(self._rows, BULK_ROWS)}), 0;
            CREATE SCHEMA untracked;
            CREATE TABLE untracked.products (LIKE products INCLUDING ALL);
            INSERT INTO untracked.products SELECT * FROM products;
            VACUUM ANALYZE;
            CHECKPOINT
        """)
        self._service.scale_to(INSTANCES)
        self._service.await_first_check()

    def idle(self, seconds: int) -> None:
        end = time.monotonic() + seconds
        report_latencies("none", self._probe_while(lambda: time.monotonic() < end))

    def top_rate(self, seconds: int, clients: int, synchronous_commit: str) -> None:
        load = f"pgbench, `synchronous_commit={synchronous_commit}`"
        settings = f"-c synchronous_commit={synchronous_commit}"
        with self._pgbench(seconds, clients, f"{settings} -c search_path=untracked") as pgbench:
            report(load, "updates per second without the trigger", f"{updates_per_second(pgbench):,.0f}")

        end = time.monotonic() + seconds
        with self._pgbench(seconds, clients, settings) as pgbench:
            latencies = self._probe_while(lambda: time.monotonic() < end)
            report(load, "updates per second with the feed", f"{updates_per_second(pgbench):,.0f}")
        self._drain()
        report(load, "outbox empty after the last update", f"{time.monotonic() - end:.2f} s")
        report_latencies(load, latencies)

    def bulk_update(self) -> None:
        load = f"one `UPDATE` of {BULK_ROWS:,} rows"
        untracked, tracked, delays = [], [], []
        for _ in range(BULK_ROUNDS):
            untracked.append(time_bulk_update(self._session, "untracked.products"))
            tracked.append(time_bulk_update(self._session, "products"))
            delays.append(self._probe())
        report_slowdown(load, untracked, tracked)
        report(load, "the next change: commit until all are fresh, max", f"{1000 * max(delays):,.0f} ms")
        expect(max(delays) <= NEXT_CHANGE_SECONDS_MAX, f"The next change took more than {NEXT_CHANGE_SECONDS_MAX} s.")

    def skipped_updates(self) -> None:
        """These updates never reach the limit of 1,000 changed rows, so the triggers compare every row."""
        with migrated_database(self._service) as database, database.session() as session:
            session.execute(f"""
                INSERT INTO products (price) SELECT generate_series(1, {BULK_ROWS});
                CREATE TABLE untracked (LIKE products INCLUDING ALL);
                INSERT INTO untracked SELECT * FROM products;
                VACUUM ANALYZE
            """)
            for change, assignment in [("nothing", "price = price"), ("an unwatched column", "views = views + 1")]:
                untracked, tracked = [], []
                for _ in range(BULK_ROUNDS):
                    untracked.append(time_bulk_update(session, "untracked", assignment))
                    tracked.append(time_bulk_update(session, "products", assignment))
                report_slowdown(f"one `UPDATE` of {BULK_ROWS:,} rows that changes {change}", untracked, tracked)

    def open_snapshot(self, seconds: int) -> None:
        load = f"none, while a snapshot keeps {DELETED_ROWS:,} deleted rows"
        database = self._service.database
        with database.session() as dump:
            dump.execute("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1")
            self._service.add_deleted_changes(DELETED_ROWS)
            self._probe()
            start = time.monotonic()
            self._session.execute("SELECT id FROM peercache_changes ORDER BY id LIMIT 1000")
            scan_seconds = time.monotonic() - start
            report(load, "one scan of the outbox", f"{1000 * scan_seconds:,.0f} ms")

            # The first two scans are not paced. The measurement must also span several pauses between the later ones.
            time.sleep(4 * scan_seconds)
            backends = self._session.execute("SELECT pid FROM pg_stat_activity WHERE usename = 'feed'")
            seconds = max(seconds, math.ceil(100 * scan_seconds))
            before = cpu_seconds(backends)
            time.sleep(seconds)
            share = (cpu_seconds(backends) - before) / seconds
            report(load, "the feed's share of a database core", f"{100 * share:.1f} %")
            expect(share < CORE_SHARE_MAX, f"The feed used more than {100 * CORE_SHARE_MAX:.0f} % of a database core.")

    def backlog(self) -> None:
        load = f"one `UPDATE` of {self._rows:,} rows, with hand-written triggers"
        checked_ids = sorted(random.sample(range(1, self._rows + 1), min(CHECKED_PAGES, self._rows)))
        self._expect_fresh(checked_ids)
        memory = [self._largest_mebibytes()]

        # The generated trigger's `all` is deleted, so that only the hand-written trigger's rows refresh the pages.
        self._session.execute(f"""
            BEGIN;
            {triggers_sql("products", "id")};
            {RAISE_PRICES} WHERE id BETWEEN 1 AND {self._rows};
            DELETE FROM peercache_changes WHERE kind = 'all';
            DROP TRIGGER products_changed ON products;
            COMMIT
        """)
        start = time.monotonic()
        self._drain(on_progress=lambda: memory.append(self._largest_mebibytes()))
        seconds = time.monotonic() - start
        report(load, "commit until the outbox is empty", f"{seconds:.1f} s ({self._rows / seconds:,.0f} rows per second)")
        report(load, "resident memory of the largest instance: before / peak", f"{memory[0]:.0f} / {max(memory):.0f} MiB")

        time.sleep(NEAR_SECONDS)
        self._expect_fresh(checked_ids)
        if max(memory) - memory[0] > GROWTH_MEBIBYTES_MAX:
            raise Failure(f"An instance's memory grew by more than {GROWTH_MEBIBYTES_MAX} MiB.")

    def _largest_mebibytes(self) -> float:
        """Returns an upper bound for the memory of the feed's holder, even if the feed moves to another instance."""
        return max(resident_mebibytes(instance) for instance in self._service.instances)

    def _probe_while(self, condition: Callable[[], bool]) -> list[float]:
        latencies = [self._probe()]
        while condition():
            latencies.append(self._probe())
        return latencies

    def _probe(self) -> float:
        """Changes a cached product, and returns the seconds until the last instance serves the new product and its new page."""
        product = next(self._probe_ids)
        price = int(self._session.execute(f"BEGIN; UPDATE products SET price = price + 1 WHERE id = {product} RETURNING price")[0])
        self._await_price(product, price - 1)
        time.sleep(random.uniform(0, POLL_SECONDS))

        start = time.monotonic()
        self._session.execute("COMMIT")
        return self._await_price(product, price) - start

    def _await_price(self, product: int, price: int) -> float:
        """Returns the monotonic time at which the last instance served the price."""
        for instance in self._service.instances:
            instance.send("awaitPrice", id=product, price=str(price))
        nanoseconds: list[int] = [instance.receive() for instance in self._service.instances]
        return max(nanoseconds) / 1e9

    def _drain(self, on_progress: Callable[[], None] = lambda: None) -> None:
        """Waits until the outbox is empty, for as long as the feed makes progress."""
        oldest = "0"

        def is_acknowledged() -> bool:
            return not self._session.execute(f"SELECT 1 FROM peercache_changes WHERE id = {oldest}")

        # The lower bound skips the index entries of deleted rows, so that this query takes little CPU time from the feed.
        while rows := self._session.execute(f"SELECT id FROM peercache_changes WHERE id > {oldest} ORDER BY id LIMIT 1"):
            oldest = rows[0]
            wait_until(f"row {oldest} is acknowledged", is_acknowledged)
            on_progress()

    def _expect_fresh(self, ids: list[int]) -> None:
        keys = [str(product) for product in ids]
        prices = self._session.execute(f"SELECT price FROM products WHERE id IN ({','.join(keys)}) ORDER BY id")
        for instance in self._service.instances:
            if instance.request("get", cache="pages", keys=keys) != prices:
                raise Failure(f"{instance.name} serves stale pages although the outbox is empty.")

    @contextlib.contextmanager
    def _pgbench(self, seconds: int, clients: int, settings: str) -> Iterator[subprocess.Popen[str]]:
        database = self._service.database
        script = Path(__file__).with_name("update.sql")
        options = [f"--time={seconds}", f"--client={clients}", f"--define=rows={self._rows}", f"--file={script}"]
        command = [str(database.programs / "pgbench"), "--no-vacuum", "--protocol=prepared", *options]
        with subprocess.Popen(command, env={**database.environment, "PGOPTIONS": settings}, stdout=subprocess.PIPE, text=True) as process:
            try:
                yield process
            finally:
                process.kill()
