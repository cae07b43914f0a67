"""The calls of a web service: logins, sessions, counters, database rows, and pages built from them. Also the audit that reads them all back."""

import asyncio
import contextlib
import itertools
from collections.abc import AsyncIterator, Awaitable, Iterable
from random import Random

from cluster import Cluster, ClusterHung
from history import Call, Outcome
from member import Member

SESSIONS, COUNTERS, ROWS, PAGES = 300, 40, 40, 10
# There are few prices and they are rarely written, so that their near-cache entries are renewed several times.
PRICES = 10
# There are so few logins that every member reads each of them several times per read lease.
LOGINS = 3
# Each fault gets new rate-limited keys. There are few of them, so that they reach their limit around the time of the fault.
LIMITED_KEYS = 6
# A paused member gets no more calls once this many are waiting.
MAX_CALLS_IN_FLIGHT = 200
# An audit retries failed reads and old rows for this many seconds, because near caches and retried invalidations converge asynchronously.
AUDIT_LIMIT = 60


class Workload:
    def __init__(self, cluster: Cluster, random: Random, rate: float) -> None:
        self._cluster = cluster
        self._random = random
        self._rate = rate
        self._unique = itertools.count(1)
        self._sessions = [f"session-{next(self._unique)}" for _ in range(SESSIONS)]
        self._logged_out: list[str] = []
        # The logins that are being read, and the session IDs of all logins.
        self._logins: list[str] = []
        self._session_ids: dict[str, str] = {}
        self._prices = [f"price-{number}" for number in range(PRICES)]
        self._counters = [f"counter-{number}" for number in range(COUNTERS)]
        # A page shows the version of the row that has the same key. Invalidating that key reaches the page only through its dependencies.
        self._rows = [f"row-{number}" for number in range(ROWS)] + [f"page-{number}" for number in range(PAGES)]
        self._round = 0
        self._claim_count = 0
        self._row_versions: dict[str, int] = {}
        # The member that last invalidated each row, until the next audit.
        self._invalidated_by: dict[str, str] = {}

    @property
    def near_cached_keys(self) -> list[str]:
        """The keys whose reads may be stale only if a fault hits their owner, the reader or the writer."""
        return [key for key in self._rows if key.startswith("row")] + self._prices

    async def populate(self) -> None:
        for _ in range(LOGINS):
            key = await self._log_in(self._any_member())
            if key is None:
                raise ClusterHung("a login failed before the first fault")
            self._logins.append(key)
        for key in self._rows:
            self._write_row(key)
        await in_batches(self._any_member().call("set", key, next(self._unique)) for key in self._sessions)

    @contextlib.asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        """Makes random calls while the block runs, and then waits for their answers."""
        self._round += 1
        calls: list[asyncio.Task] = []
        generator = asyncio.create_task(self._generate(calls))
        try:
            yield
        finally:
            generator.cancel()
            with contextlib.suppress(asyncio.CancelledError):
                await generator
        await asyncio.gather(*calls)

    async def warm_logins(self) -> None:
        """Puts the logins into every near cache. The first read fetches a login, and the second asks for a read lease."""
        for _ in range(3):
            await asyncio.gather(*(self._load_everywhere(key) for key in self._logins))

    async def replace_logins(self) -> None:
        await asyncio.gather(*(self._replace_login(self._any_member(), index) for index in range(LOGINS)))

    async def audit(self, number: int) -> None:
        """Reads every session at two members, and every counter and row at all members."""
        await self._repeat_orphaned_invalidations()
        members = self._cluster.members
        reads = [(member, key) for key in self._sessions + self._logged_out for member in self._random.sample(members, 2)]
        reads += itertools.product(members, self._counters + self._rows)
        deadline = self._cluster.history.now() + AUDIT_LIMIT
        await in_batches(self._audit_key(member, key, number, deadline) for member, key in reads)

    async def _audit_key(self, member: Member, key: str, number: int, deadline: float) -> None:
        read = await member.call("get", key)
        while self._needs_retry(read) and self._cluster.history.now() < deadline:
            await asyncio.sleep(0.25)
            read = await member.call("get", key)
        read.audit = number

    def _needs_retry(self, read: Call) -> bool:
        return read.outcome != Outcome.OK or (read.key in self._row_versions and read.value != self._row_versions[read.key])

    async def _repeat_orphaned_invalidations(self) -> None:
        """An invalidation may be lost if the process that made it is killed, so a surviving member repeats it."""
        for key, name in self._invalidated_by.items():
            if name in self._cluster.killed:
                await self._any_member().call("invalidate", key, self._row_versions[key])
        self._invalidated_by.clear()

    async def _generate(self, calls: list[asyncio.Task]) -> None:
        weights = {
            self._read_session: 30,
            self._update_session: 6,
            self._log_out_and_in: 4,
            self._read_login: 45,
            self._save_login: 3,
            self._replace_any_login: 2,
            self._increment: 20,
            self._read_counter: 5,
            self._read_row: 30,
            self._change_row: 7,
            self._set_expiring_value: 10,
            self._read_price: 25,
            self._set_price: 2,
            self._take_from_limit: 12,
            self._claim: 5,
            self._publish: 8,
        }
        while True:
            await asyncio.sleep(self._random.expovariate(self._rate))
            [action] = self._random.choices(list(weights), list(weights.values()))
            member = self._any_member()
            if member.calls_in_flight < MAX_CALLS_IN_FLIGHT:
                calls.append(asyncio.create_task(action(member)))

    async def _read_session(self, member: Member) -> None:
        await member.call("get", self._random.choice(self._sessions + self._logged_out[-50:]))

    async def _update_session(self, member: Member) -> None:
        await member.call("set", self._random.choice(self._sessions), next(self._unique))

    async def _log_out_and_in(self, member: Member) -> None:
        # The new session gets a new key, so that a resurrected session stays visible until the audit.
        index, new = self._random.randrange(SESSIONS), f"session-{next(self._unique)}"
        old, self._sessions[index] = self._sessions[index], new
        self._logged_out.append(old)
        await asyncio.gather(member.call("remove", old), member.call("set", new, next(self._unique)))

    async def _read_login(self, member: Member) -> None:
        await self._load(member, self._random.choice(self._logins))

    async def _load(self, member: Member, key: str) -> None:
        await member.call("get", key, command=f"watch logins load {self._session_ids[key]}")

    async def _log_in(self, member: Member) -> str | None:
        """Returns the key of the new login, which is also the name of its user, or None if the call has failed."""
        value = next(self._unique)
        key = f"login-{value}"
        call = await member.call("set", key, value, command=f"log-in {key} {value}")
        if call.session_id is None:
            return None
        self._session_ids[key] = call.session_id
        return key

    async def _save_login(self, member: Member) -> None:
        key, value = self._random.choice(self._logins), next(self._unique)
        await member.call("set", key, value, command=f"save {self._session_ids[key]} {value}")
        await self._load_everywhere(key)

    async def _replace_any_login(self, member: Member) -> None:
        await self._replace_login(member, self._random.randrange(LOGINS))

    async def _replace_login(self, member: Member, index: int) -> None:
        """Logs out on two members at once, because the second logout must also wait for the readers that the first has invalidated."""
        old = self._logins[index]
        command = self._random.choice([f"log-out {self._session_ids[old]}", f"log-out-everywhere {old}"])
        await asyncio.gather(self._log_out(member, old, command), self._log_out(self._any_member(), old, command))
        if new := await self._log_in(self._any_member()):
            self._logins[index] = new

    async def _log_out(self, member: Member, key: str, command: str) -> None:
        await member.call("remove", key, command=command)
        await self._load_everywhere(key)

    async def _load_everywhere(self, key: str) -> None:
        """A paused member gets the read too, and answers it as soon as it resumes."""
        await asyncio.gather(*(self._load(member, key) for member in self._cluster.members if member.calls_in_flight < MAX_CALLS_IN_FLIGHT))

    async def _redirect(self, key: str) -> None:
        """Reads a key right after it was changed. A random read would hardly ever overtake the invalidation."""
        member = self._any_member()
        if member.calls_in_flight < MAX_CALLS_IN_FLIGHT:
            await member.call("get", key)

    async def _increment(self, member: Member) -> None:
        await member.call("increment", self._random.choice(self._counters))

    async def _read_counter(self, member: Member) -> None:
        await member.call("get", self._random.choice(self._counters))

    async def _read_row(self, member: Member) -> None:
        await member.call("get", self._random.choice(self._rows))

    async def _change_row(self, member: Member) -> None:
        key = self._random.choice(self._rows)
        self._invalidated_by[key] = member.name
        await member.call("invalidate", key, self._write_row(key))
        await self._redirect(key)

    async def _read_price(self, member: Member) -> None:
        await member.call("get", self._random.choice(self._prices))

    async def _set_price(self, member: Member) -> None:
        key = self._random.choice(self._prices)
        await member.call("set", key, next(self._unique))
        await self._redirect(key)

    async def _set_expiring_value(self, member: Member) -> None:
        """Nothing reads these values. They are there because expiry in one cache must not affect the others."""
        await member.call("set", f"short-{next(self._unique)}", 0)

    async def _take_from_limit(self, member: Member) -> None:
        await member.call("take", f"limit-{self._round}-{self._random.randrange(LIMITED_KEYS)}")

    async def _claim(self, member: Member) -> None:
        """Races another member for a new claim, and then tries one of the earlier claims again."""
        self._claim_count += 1
        new, old = f"claim-{self._claim_count}", f"claim-{self._random.randint(1, self._claim_count)}"
        await asyncio.gather(member.call("claim", new), self._any_member().call("claim", new))
        await self._any_member().call("claim", old)

    async def _publish(self, member: Member) -> None:
        number = next(self._unique)
        await member.call("publish", f"feed-{number}", number)

    def _write_row(self, key: str) -> int:
        """Commits a new version of the row to the database and returns it. The rename keeps loaders from reading a partial file."""
        version = self._row_versions[key] = next(self._unique)
        staged = self._cluster.database / "staged"
        staged.write_text(str(version))
        staged.replace(self._cluster.database / key)
        return version

    def _any_member(self) -> Member:
        return self._random.choice(self._cluster.members)


async def in_batches(calls: Iterable[Awaitable[object]]) -> None:
    iterator = iter(calls)
    while batch := list(itertools.islice(iterator, 50)):
        await asyncio.gather(*batch)
