"""Redis clients of the nodes, which know what each read may return."""

import random
import re
import time
import zlib
from collections import Counter
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from functools import partial

import web
from load import Failed, Problem, with_retries
from redis_connection import ErrorReply, RedisConnection

ADMIN_PORT = 7601
READERS = 3
VALUE_BYTES_MAX = 3_000
# A near cache may return the previous value for a second after a write.
STALE_SECONDS_MAX = 1.5
# Clients reconnect now and then, so that new nodes get their share.
RECONNECT_PROBABILITY = 0.01
LARGE_WRITE_TIMEOUT_SECONDS = 120


@dataclass
class Value:
    key: str
    sent_version: int = 0
    acknowledged_version: int = 0
    acknowledged_at: float = 0

    def content(self, version: int) -> bytes:
        return f"{self.key} {version} ".encode() + b"." * (zlib.crc32(self.key.encode()) % VALUE_BYTES_MAX)


class RedisUsers:
    def __init__(self, host: str, password: str, admin_token: str) -> None:
        self._connect = partial(RedisConnection, host, password)
        self._admin_token = admin_token
        self._values: list[Value] = []

    def actions(self) -> list[Callable[[], None]]:
        return [partial(self._act, call, self._connect()) for call in [self._write] + [self._read] * READERS]

    def store(self, count: int) -> None:
        connection = self._connect()
        for _ in range(count):
            value = Value(f"key:{len(self._values)}")
            with_retries(partial(self._write, connection, value))
            self._values.append(value)
        connection.close()

    def count_lost(self) -> tuple[int, int]:
        """Returns the number of values that are missing or outdated, and the number of all values."""
        time.sleep(STALE_SECONDS_MAX)
        connection = self._connect()
        lost = 0
        for value in self._values:
            try:
                with_retries(partial(self._read, connection, value))
            except Failed:
                raise
            except Problem:
                lost += 1
        connection.close()
        return lost, len(self._values)

    def member_count(self, address: str) -> int | None:
        """Returns None if the node is not ready."""
        try:
            web.request(address, ADMIN_PORT, "GET", "/readyz", {})
            return self.metric(address, "members")
        except Failed:
            return None

    def metric(self, address: str, name: str) -> int:
        """Returns the sum of a metric's series."""
        page = web.request(address, ADMIN_PORT, "GET", "/metrics", {"Authorization": f"Bearer {self._admin_token}"}).body
        return int(sum(map(float, re.findall(rf"^peercache_{name}{{.*}} (\S+)$", page, re.MULTILINE))))

    def command(self, *words: str) -> str | None:
        reply = self._connect().call(*(word.encode() for word in words))
        return None if reply is None else reply.decode()

    def write_large_values(self, clients: int, writes_each: int, value_bytes: int, key_count: int) -> Counter[str]:
        """Writes from all clients at once, and reads each acknowledged value back. Returns how often each outcome occurred."""

        def write_all(client: int) -> list[str]:
            connection = self._connect(timeout_seconds=LARGE_WRITE_TIMEOUT_SECONDS, attempts=1)
            keys = [f"large:{value_bytes}:{(turn * clients + client) % key_count}" for turn in range(writes_each)]
            return [self._write_large_value(connection, key, value_bytes) for key in keys]

        with ThreadPoolExecutor(clients) as pool:
            return Counter(outcome for outcomes in pool.map(write_all, range(clients)) for outcome in outcomes)

    def _write_large_value(self, connection: RedisConnection, key: str, value_bytes: int) -> str:
        content = key.encode().ljust(value_bytes, b".")
        try:
            connection.call(b"SET", key.encode(), content)
            found = connection.call(b"GET", key.encode())
        except ErrorReply as error:
            return "deferred" if str(error).startswith("TRYAGAIN") else f"refused: {error}"
        except Failed as error:
            return f"broken: {error}"
        if found is None:
            return "missed"
        return "stored" if found == content else "corrupt"

    def _act(self, call: Callable[[RedisConnection, Value], None], connection: RedisConnection) -> None:
        if random.random() < RECONNECT_PROBABILITY:
            connection.close()
        call(connection, random.choice(self._values))

    def _write(self, connection: RedisConnection, value: Value) -> None:
        value.sent_version += 1
        connection.call(b"SET", value.key.encode(), value.content(value.sent_version))
        value.acknowledged_at = time.monotonic()
        value.acknowledged_version = value.sent_version

    def _read(self, connection: RedisConnection, value: Value) -> None:
        before = replace(value)
        may_be_stale = time.monotonic() - before.acknowledged_at < STALE_SECONDS_MAX
        found = connection.call(b"GET", value.key.encode())
        if found is None:
            raise Problem("missed", value.key)
        version = int(found.split(b" ")[1])
        if found != value.content(version) or version > value.sent_version:
            raise Problem("wrong", value.key)
        if version < before.acknowledged_version and not may_be_stale:
            raise Problem("stale", f"{value.key} has version {version} instead of {before.acknowledged_version}")
