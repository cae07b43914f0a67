"""A temporary PostgreSQL server on loopback, and sessions with it. A server that the system runs is never used."""

import contextlib
import copy
import os
import pwd
import secrets
import shutil
import signal
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

from ports import free_port
from waiting import TIMEOUT_SECONDS, Failure, wait_until

REPOSITORY = Path(__file__).resolve().parents[3]
# PostgreSQL refuses to run as root.
UNPRIVILEGED_USER = "nobody"


def install() -> Path:
    """Installs PostgreSQL if it is missing, and returns the folder with its programs."""
    # Without root, the packages are unpacked into the repository, and their libraries need a search path.
    script = 'source .ci/dependencies; peercache_dependencies postgresql >&2; printf %s "${LD_LIBRARY_PATH:-}"'
    if libraries := subprocess.check_output(["bash", "-ec", script], cwd=REPOSITORY, text=True):
        os.environ["LD_LIBRARY_PATH"] = libraries

    for root in (Path("/"), REPOSITORY / ".build-deps/tree"):
        if versions := list(root.glob("usr/lib/postgresql/*/bin/initdb")):
            return max(versions).parent
    if initdb := shutil.which("initdb"):
        return Path(initdb).resolve().parent
    raise Failure("Cannot find PostgreSQL. Install it, and add the folder that contains initdb to PATH.")


@contextlib.contextmanager
def newest_programs() -> Iterator[Path]:
    """Installs the newest PostgreSQL from conda-forge into a temporary folder, and yields the folder with its programs."""
    if not shutil.which("micromamba"):
        sys.exit("Cannot install the newest PostgreSQL. Install micromamba, and add it to PATH.")
    with tempfile.TemporaryDirectory(prefix="peercache-conda-") as folder:
        # The server may run as another user.
        Path(folder).chmod(0o755)
        prefix = Path(folder) / "postgresql"
        subprocess.run(["micromamba", "create", "--yes", "--quiet", "--prefix", prefix, "--channel", "conda-forge", "postgresql"], check=True)
        yield prefix / "bin"


class Session:
    """One `psql` process. It keeps its connection, so a transaction can span several calls."""

    END_MARKER = "end-of-result"

    def __init__(self, process: subprocess.Popen[str]) -> None:
        assert process.stdin and process.stdout
        self._input = process.stdin
        self._output = process.stdout

    def execute(self, sql: str) -> list[str]:
        """Returns one line for each row, with `|` between the columns."""
        self._input.write(f"{sql}\n;\n\\echo {self.END_MARKER}\n")
        self._input.flush()
        rows: list[str] = []
        for line in self._output:
            row = line.removesuffix("\n")
            if row == self.END_MARKER:
                return rows
            rows.append(row)
        raise Failure(f"psql could not run: {sql}")


class Postgres:
    def __init__(self, programs: Path, folder: Path, log: Path) -> None:
        self.programs = programs
        self._folder = folder
        self._log = log
        self._server: subprocess.Popen[bytes] | None = None
        # Clients find the server through these variables. The user's own could point to another server.
        self.environment = {name: value for name, value in os.environ.items() if not name.startswith("PG")}
        self.environment.update(
            PGHOST="127.0.0.1",
            PGPORT=str(free_port()),
            PGUSER="postgres",
            PGPASSWORD=secrets.token_hex(),
            PGDATABASE="postgres",
            PGSSLMODE="disable",
            PGGSSENCMODE="disable",
            LC_ALL="C",
        )

    def create(self) -> None:
        password = self._folder / "password"
        password.write_text(self.environment["PGPASSWORD"])
        if os.geteuid() == 0:
            for path in (self._folder, password):
                shutil.chown(path, UNPRIVILEGED_USER)
        # The password keeps other users of the machine out. SCRAM would slow down each of the many short sessions.
        options = ["--username=postgres", "--auth=md5", "--pwfile=password", "--encoding=UTF8", "--no-sync"]
        if self._launch("initdb", *options, "data").wait() != 0:
            raise Failure("initdb failed.")

    def start(self) -> None:
        settings = ["--listen_addresses=127.0.0.1", "--unix_socket_directories=", f"--lock_timeout={TIMEOUT_SECONDS}s"]
        settings += ["--wal_level=logical", "--client_min_messages=warning"]
        self._server = self._launch("postgres", "-D", "data", *settings)
        wait_until("PostgreSQL accepts connections", self._is_ready)

    def crash(self) -> None:
        """Stops the server without a checkpoint, so that the next start recovers from the write-ahead log."""
        if self._server:
            self._server.send_signal(signal.SIGQUIT)
            self._server.wait()

    @contextlib.contextmanager
    def other_database(self, name: str) -> Iterator["Postgres"]:
        """Yields a client of a new database on this server, and drops the database afterwards."""
        self.execute(f"CREATE DATABASE {name}")
        other = copy.copy(self)
        other.environment = {**self.environment, "PGDATABASE": name}
        yield other
        self.execute(f"DROP DATABASE {name} WITH (FORCE)")

    @contextlib.contextmanager
    def session(self) -> Iterator[Session]:
        with subprocess.Popen(self._psql(), env=self.environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE, encoding="utf-8") as process:
            yield Session(process)

    def execute(self, sql: str) -> list[str]:
        with self.session() as session:
            return session.execute(sql)

    def error_of(self, sql: str) -> str:
        """Returns the message of the first statement that fails, or an empty string."""
        psql = subprocess.run(self._psql(), env=self.environment, input=sql, capture_output=True, encoding="utf-8", check=False)
        return psql.stderr if psql.returncode != 0 else ""

    def _psql(self) -> list[str]:
        return [str(self.programs / "psql"), "--no-psqlrc", "--quiet", "--no-align", "--tuples-only", "--set=ON_ERROR_STOP=1"]

    def _is_ready(self) -> bool:
        if self._server and self._server.poll() is not None:
            raise Failure("PostgreSQL exited during its start.")
        return subprocess.call([self.programs / "pg_isready", "--quiet"], env=self.environment) == 0

    def _launch(self, program: str, *arguments: str) -> subprocess.Popen[bytes]:
        account = pwd.getpwnam(UNPRIVILEGED_USER) if os.geteuid() == 0 else None
        with self._log.open("a") as log:
            return subprocess.Popen(
                [self.programs / program, *arguments],
                cwd=self._folder,
                env=self.environment,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                user=account.pw_uid if account else None,
                group=account.pw_gid if account else None,
                extra_groups=[] if account else None,
            )


@contextlib.contextmanager
def temporary_postgres(programs: Path, log: Path) -> Iterator[Postgres]:
    with tempfile.TemporaryDirectory(prefix="peercache-postgres-") as folder:
        server = Postgres(programs, Path(folder), log)
        try:
            server.create()
            server.start()
            yield server
        finally:
            server.crash()
