"""Runs the platforms' command-line tools, and waits for conditions."""

import contextlib
import os
import signal
import subprocess
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass
from typing import IO

COMMAND_TIMEOUT_SECONDS = 300
WAIT_TIMEOUT_SECONDS = 240
POLL_SECONDS = 0.25

# Set by Ctrl-C and SIGTERM. Every wait then fails, so that the scenarios clean up.
interrupted = threading.Event()


class ScenarioError(Exception):
    """The scenario cannot continue."""


@dataclass(frozen=True)
class Tool:
    """The beginning of a command line, such as kubectl with its options."""

    prefix: tuple[str, ...] = ()

    def with_arguments(self, *arguments: str) -> "Tool":
        return Tool(self.prefix + arguments)

    def run(self, *arguments: str, stdin: str = "", timeout_seconds: float = COMMAND_TIMEOUT_SECONDS) -> str:
        """Returns the standard output. Raises ScenarioError if the command fails."""
        process = self.start(*arguments, stderr=subprocess.PIPE)
        try:
            output, errors = process.communicate(stdin, timeout_seconds)
        except subprocess.TimeoutExpired:
            raise ScenarioError(f"`{' '.join(self.prefix + arguments)}` did not end in {timeout_seconds} s") from None
        finally:
            end(process)
        if process.returncode != 0:
            raise ScenarioError(f"`{' '.join(self.prefix + arguments)}` failed: {errors.strip() or output.strip()}")
        return output

    def start(self, *arguments: str, stdout: IO[str] | int = subprocess.PIPE, stderr: int | None = None) -> subprocess.Popen[str]:
        """Starts the command in its own process group. Pass the result to `end`."""
        return subprocess.Popen(self.prefix + arguments, stdin=subprocess.PIPE, stdout=stdout, stderr=stderr, text=True, process_group=0)


def end(process: subprocess.Popen[str]) -> None:
    if process.poll() is None:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
    process.wait()


def pause(seconds: float) -> None:
    if interrupted.wait(seconds):
        raise ScenarioError("interrupted")


def wait_for(event: str, condition: Callable[[], bool], timeout_seconds: float = WAIT_TIMEOUT_SECONDS) -> float:
    """Returns the number of seconds until the condition was met."""
    began_at = time.monotonic()
    while not condition():
        if time.monotonic() - began_at > timeout_seconds:
            raise ScenarioError(f"gave up waiting for {event} after {timeout_seconds} s")
        pause(POLL_SECONDS)
    return time.monotonic() - began_at
