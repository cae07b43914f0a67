"""A service with several instances, and a database with the generated triggers. The test and the benchmark both use it."""

import contextlib
import json
import re
import secrets
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from instance import Instance
from ports import free_port
from postgres import REPOSITORY, Postgres, install, temporary_postgres
from waiting import Failure, wait_until

MANUAL = REPOSITORY / "docs/change-feed.md"
SCHEMA_SQL = Path(__file__).with_name("schema.sql").read_text(encoding="utf-8")
HAND_WRITTEN_SQL = Path(__file__).with_name("hand-written.sql").read_text(encoding="utf-8")
# Deletes what the current transaction's triggers have recorded, so the feed does not learn of its changes.
DISCARD_CHANGES = "DELETE FROM peercache_changes WHERE xmin = pg_current_xact_id()::xid"
# The generated triggers number the current transaction's rows after this ID.
TRANSACTION_BASE_ID = "(1::bigint << 62) + (txid_current() << 22)"
# `FeedCursor.recentRows`.
REMEMBERED_ROWS = 2_000
# `FeedStandby.watchInterval`.
STANDBY_SECONDS = 0.5
STORE_MEBIBYTES = 16
LOG_LINES_AFTER_FAILURE = 25


def manual_sql() -> str:
    """Returns the manual's privileges for the role `feed`."""
    section = MANUAL.read_text(encoding="utf-8").partition("\n## PostgreSQL\n")[2].partition("\n## ")[0]
    blocks = re.findall(r"^```sql\n(.*?)^```", section, flags=re.MULTILINE | re.DOTALL)
    if not blocks:
        raise Failure(f"{MANUAL} has no SQL under the heading PostgreSQL.")
    return "\n".join(blocks)


class Statements(NamedTuple):
    migration: str
    reversal: str


class Service:
    def __init__(self, program: Path, release: str, check_seconds: float, database: Postgres, logs: Path) -> None:
        self.database = database
        self._program = program
        self.migration_sql, self.reversal_sql = self.statements(release)
        # The instances that a load balancer would use. A scenario removes an instance before it stops it.
        self.instances: list[Instance] = []
        self._started: list[Instance] = []
        self._release = release
        self._check_seconds = check_seconds
        self._logs = logs
        self._secret = secrets.token_hex()

    def statements(self, release: str) -> Statements:
        lists = json.loads(subprocess.check_output([self._program, release, "statements"]))
        return Statements(";\n".join(lists["migration"]), ";\n".join(lists["reversal"]))

    def install(self) -> None:
        self.database.execute(f"{self.migration_sql};\n{manual_sql()}")

    def await_first_check(self) -> None:
        """Waits until the feed has cleared the caches of all rules, which it does once after their migration."""
        unchecked = "SELECT proname FROM pg_proc WHERE proname ~ '^peercache_' AND prosecdef EXCEPT SELECT name FROM peercache_triggers"
        wait_until("the feed has checked its triggers", lambda: not self.database.execute(unchecked))

    def await_single_reader(self) -> None:
        """Waits until only the holder has fetched rows for longer than the other instances need to notice that they must too."""
        others = [instance for instance in self.instances if instance is not self.holder()]

        def are_others_idle() -> bool:
            fetches = [instance.status()["fetches"] for instance in others]
            time.sleep(2 * self._check_seconds + STANDBY_SECONDS)
            return fetches == [instance.status()["fetches"] for instance in others]

        wait_until("only the holder reads the rows", are_others_idle)

    def add_deleted_changes(self, count: int) -> None:
        """Leaves the table as if the feed had acknowledged this many rows. It really does so with the last ones, which it remembers."""
        insert = f"""
            INSERT INTO peercache_changes OVERRIDING SYSTEM VALUE
            SELECT {TRANSACTION_BASE_ID} + number, 'products', 'key', number FROM generate_series(1, {count}) AS number
        """
        discard = f"{DISCARD_CHANGES} AND id <= {TRANSACTION_BASE_ID} + {count - REMEMBERED_ROWS}"
        self.database.execute(f"BEGIN; {insert}; {discard}; COMMIT")
        wait_until("the feed has acknowledged the last rows", lambda: not self.database.execute("SELECT id FROM peercache_changes LIMIT 1"))
        self.database.execute("ANALYZE peercache_changes")

    def launch(self, release: str, database: Postgres | None = None) -> Instance:
        """Starts a process, without waiting for it or adding it to `instances`."""
        name = f"instance-{len(self._started) + 1}"
        address = f"127.0.0.1:{free_port()}"
        environment = {key: value for key, value in (database or self.database).environment.items() if not key.startswith("PEERCACHE_")}
        environment.update(
            PEERCACHE_NAME=name,
            PEERCACHE_BIND=address,
            PEERCACHE_PEERS=",".join(instance.address for instance in self.instances) or address,
            PEERCACHE_SECRET=self._secret,
            PEERCACHE_MEMORY=f"{STORE_MEBIBYTES}MB",
        )
        instance = Instance(self._program, release, self._check_seconds, environment, self._logs / f"{name}.log")
        self._started.append(instance)
        return instance

    def scale_to(self, count: int) -> None:
        while len(self.instances) < count:
            self.instances.append(self.launch(self._release))
        wait_until(f"{count} instances are ready and own keys", self._is_formed)

    def add(self, release: str, database: Postgres | None = None) -> Instance:
        instance = self.launch(release, database)
        self.instances.append(instance)
        self.scale_to(len(self.instances))
        return instance

    def stop(self, instance: Instance) -> None:
        self.instances.remove(instance)
        instance.process.terminate()
        instance.process.wait()

    def make_holder(self, instance: Instance) -> None:
        """Stops all other instances, so that this one takes over the feed."""
        for other in [other for other in self.instances if other is not instance]:
            self.stop(other)
        self.holder()

    def holder(self) -> Instance:
        """Returns the instance that runs the feed."""
        return wait_until("an instance runs the feed", lambda: self.find("isHolder"))

    def find(self, field: str) -> Instance | None:
        """Returns an instance in whose status the field is true or above zero."""
        return next((instance for instance in self.instances if instance.status()[field]), None)

    def total(self, field: str) -> int:
        return sum(instance.status()[field] for instance in self.instances)

    def close(self) -> None:
        for instance in self._started:
            instance.kill()

    def _is_formed(self) -> bool:
        statuses = [instance.status() for instance in self.instances]
        return all(status["isReady"] and status["owners"] == len(statuses) for status in statuses)


@contextlib.contextmanager
def temporary_service(program: Path, release: str, check_seconds: float, postgres: Path | None = None) -> Iterator[Service]:
    """Yields a service that has no instances yet. After a `Failure`, it prints the end of each log and exits with status 1.

    `postgres` is the folder with the server's programs. By default, it is that of the system's package.
    """
    # Exiting unwinds the stack. Otherwise the database and paused instances would outlive this process.
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, lambda received, _: sys.exit(128 + received))

    with tempfile.TemporaryDirectory(prefix="peercache-feed-") as folder:
        logs = Path(folder)
        try:
            # The instances need the client library of the system's package in any case.
            system_postgres = install()
            with (
                temporary_postgres(postgres or system_postgres, logs / "postgres.log") as database,
                contextlib.closing(Service(program, release, check_seconds, database, logs)) as service,
            ):
                database.execute(f"CREATE ROLE feed LOGIN PASSWORD '{database.environment['PGPASSWORD']}'")
                # The migration must accept the table of a database that has hand-written triggers.
                database.execute(SCHEMA_SQL + HAND_WRITTEN_SQL)
                service.install()
                yield service
        except Failure as failure:
            for log in sorted(logs.iterdir()):
                lines = log.read_text(errors="replace").splitlines()
                print(f"\n{log.name}:", *lines[-LOG_LINES_AFTER_FAILURE:], sep="\n", file=sys.stderr)
            sys.exit(f"\nFAILED: {failure}")
