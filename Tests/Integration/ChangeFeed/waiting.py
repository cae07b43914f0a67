"""Waiting for conditions, and the error that ends a run."""

import time
from collections.abc import Callable
from typing import TypeVar

# The limit only detects hangs, so it is far above what a busy machine needs.
TIMEOUT_SECONDS = 90
POLL_SECONDS = 0.05

Result = TypeVar("Result")


class Failure(Exception):
    """An expectation was not met."""


def expect(condition: object, problem: str) -> None:
    if not condition:
        raise Failure(problem)


def wait_until(description: str, condition: Callable[[], Result | None]) -> Result:
    """Calls `condition` until its result is true, and returns that result."""
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while not (result := condition()):
        if time.monotonic() > deadline:
            raise Failure(f"Timed out after {TIMEOUT_SECONDS} s waiting until {description}.")
        time.sleep(POLL_SECONDS)
    return result
