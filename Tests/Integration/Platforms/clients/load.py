"""Runs a steady load on threads, and counts what goes wrong."""

import threading
import time
from collections import Counter
from collections.abc import Callable
from typing import Any

LOAD_SECONDS_MAX = 1_800
PAUSE_SECONDS = 0.03
EXAMPLES_MAX = 5
RECOVERY_SECONDS = 90
RETRY_PAUSE_SECONDS = 0.2


class Problem(Exception):
    """A call failed, or had a wrong result. `kind` is the name under which it is counted."""

    def __init__(self, kind: str, detail: str) -> None:
        super().__init__(detail)
        self.kind = kind


class Failed(Problem):
    def __init__(self, detail: str) -> None:
        super().__init__("failed", detail)


def with_retries(call: Callable[[], Any]) -> Any:
    """Repeats a call until the service has recovered. Use it for calls that prepare or verify a scenario."""
    deadline = time.monotonic() + RECOVERY_SECONDS
    while True:
        try:
            return call()
        except Failed:
            if time.monotonic() > deadline:
                raise
            time.sleep(RETRY_PAUSE_SECONDS)


class Load:
    def __init__(self, actions: list[Callable[[], None]]) -> None:
        self._lock = threading.Lock()
        self._stopped = threading.Event()
        self._began_at = time.monotonic()
        self._calls = 0
        self._slowest_seconds = 0.0
        self._problems: Counter[str] = Counter()
        self._troubled_seconds: set[int] = set()
        self._examples: list[str] = []
        self._threads = [threading.Thread(target=self._repeat, args=(action,), daemon=True) for action in actions]
        for thread in self._threads:
            thread.start()

    def stop(self) -> dict[str, Any]:
        """Waits for the running calls, and returns the figures."""
        self._stopped.set()
        for thread in self._threads:
            thread.join()
        return {
            "calls": self._calls,
            "slowest_seconds": self._slowest_seconds,
            "problems": self._problems,
            "troubled_seconds": len(self._troubled_seconds),
            "examples": self._examples,
        }

    def _repeat(self, action: Callable[[], None]) -> None:
        while not self._stopped.wait(PAUSE_SECONDS) and time.monotonic() - self._began_at < LOAD_SECONDS_MAX:
            began_at = time.monotonic()
            try:
                action()
            except Problem as problem:
                self._record(problem.kind, str(problem), began_at)
            except (ValueError, LookupError) as error:
                self._record("malformed", repr(error), began_at)
            with self._lock:
                self._calls += 1
                self._slowest_seconds = max(self._slowest_seconds, time.monotonic() - began_at)

    def _record(self, kind: str, detail: str, began_at: float) -> None:
        with self._lock:
            self._problems[kind] += 1
            self._troubled_seconds.add(int(began_at))
            if len(self._examples) < EXAMPLES_MAX:
                self._examples.append(f"{time.strftime('%T')} {kind}: {detail}")
