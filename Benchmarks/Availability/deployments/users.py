"""The service's users and its database. DeployedWorkload.swift describes the calls."""

import math
import random
import time
from collections import Counter
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from instance import Instance, ScenarioError

ROWS = 50
RECENT_SESSIONS = 20
# Each action's share of the load, in percent. A `recheck` checks a session that has been logged out.
MIX = {"check": 35, "recheck": 10, "login": 8, "logout": 5, "read": 30, "invalidate": 6, "uncached": 6}


@dataclass
class Call:
    kind: str
    key: str
    began_at: float
    # The row's new version, if the call is an invalidation.
    version: int = 0
    ended_at: float = math.inf
    outcome: str = ""

    def is_answered(self) -> bool:
        return self.ended_at < math.inf

    def has_succeeded(self) -> bool:
        return self.is_answered() and not self.outcome.startswith("error")

    def seconds(self) -> float:
        return self.ended_at - self.began_at


class Users:
    def __init__(self, folder: Path, serving: Callable[[], list[Instance]]) -> None:
        self.calls: list[Call] = []
        # A session is in neither list while its login or logout is unacknowledged.
        self.logged_in: list[str] = []
        self.logged_out: list[str] = []
        self._folder = folder
        self._serving = serving
        self._versions = [0] * ROWS
        self._answers_read: Counter[Instance] = Counter()

    def write_database(self) -> None:
        draft = self._folder / "database.new"
        draft.write_text(" ".join(map(str, self._versions)))
        draft.replace(self._folder / "database")

    def change_row(self, row: int) -> int:
        """Returns the row's new version."""
        self._versions[row] += 1
        self.write_database()
        return self._versions[row]

    def send(self, kind: str, key: str, version: int = 0, to: Instance | None = None) -> Call:
        serving = [to] if to else self._serving()
        if not serving:
            raise ScenarioError("no instance is serving")
        call = Call(kind, key, time.monotonic(), version)
        # The instance may have just died.
        with suppress(BrokenPipeError):
            random.choice(serving).send("call", len(self.calls), kind, key)
        self.calls.append(call)
        return call

    def act_randomly(self, count: int) -> None:
        for action in random.choices(list(MIX), list(MIX.values()), k=count):
            self.act(action)

    def act(self, action: str) -> Call:
        if not self.logged_in:
            raise ScenarioError("no session is left, because logins keep failing")
        row = random.randrange(ROWS)
        match action:
            case "login":
                return self.send("login", f"session-{len(self.calls)}")
            case "logout":
                session = self.logged_in.pop(random.randrange(len(self.logged_in)))
                return self.send("logout", session)
            case "check":
                sessions = random.choice([self.logged_in, self.logged_in[-RECENT_SESSIONS:]])
                return self.send("check", random.choice(sessions))
            case "recheck":
                return self.send("check", random.choice(self.logged_out[-RECENT_SESSIONS:]))
            case "invalidate":
                return self.send("invalidate", str(row), self.change_row(row))
            case _:
                return self.send(action, str(row))

    def collect_answers(self, instance: Instance) -> None:
        records = instance.records("call")
        for record in records[self._answers_read[instance] :]:
            number, outcome = record.text.split(" ", 1)
            call = self.calls[int(number)]
            call.ended_at = record.time
            call.outcome = outcome
            if call.kind == "login" and call.has_succeeded():
                self.logged_in.append(call.key)
            if call.kind == "logout" and call.has_succeeded():
                self.logged_out.append(call.key)
        self._answers_read[instance] = len(records)
