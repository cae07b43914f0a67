"""Controls the program in `clients`, which runs in a container beside the instances, and judges its figures."""

import json
import select
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from commands import POLL_SECONDS, ScenarioError, wait_for
from report import Report

SOURCES = Path(__file__).resolve().parent / "clients"
MOUNT_PATH = "/clients"
COMMAND = ("python3", "-B", f"{MOUNT_PATH}/main.py")


class Client:
    def __init__(self, process: subprocess.Popen[str], report: Report) -> None:
        assert process.stdin and process.stdout
        self._input = process.stdin
        self._output = process.stdout
        self._report = report

    def call(self, name: str, *arguments: object) -> Any:
        print(json.dumps([name, *arguments]), file=self._input, flush=True)
        wait_for(f"the client's answer to {name}", lambda: bool(select.select([self._output], [], [], POLL_SECONDS)[0]))
        line = self._output.readline()
        if not line:
            raise ScenarioError(f"the client exited during {name}")
        answer = json.loads(line)
        if "error" in answer:
            raise ScenarioError(f"the client's {name} failed: {answer['error']}")
        return answer["result"]

    def wait_for_cluster(self, addresses: list[str]) -> float:
        """Waits until the instances at these addresses are ready, and count exactly each other as members."""
        size = len(addresses)
        return wait_for(f"a cluster of {size}", lambda: all(self.call("member_count", address) == size for address in addresses))

    def check_nothing_lost(self, event: str) -> None:
        lost, total = self.call("count_lost")
        self._report.check(total > 0 and lost == 0, f"{event}: {lost} of {total} values lost")

    @contextmanager
    def under_load(self, event: str, tolerated: tuple[str, ...] = ()) -> Iterator[None]:
        """Runs the load during the block. Then checks that no call had a problem, and that every acknowledged value still exists."""
        began_at = time.monotonic()
        self.call("start_load")
        yield
        figures = self.call("stop_load")
        problems = figures["problems"]
        summary = "no problems"
        if problems:
            summary = ", ".join(f"{count} {kind}" for kind, count in problems.items()) + f" within {figures['troubled_seconds']} s"
        self._report.check(
            figures["calls"] > 0 and all(kind in tolerated for kind in problems),
            f"{event}: {figures['calls']} calls in {time.monotonic() - began_at:.0f} s, {summary}, slowest {figures['slowest_seconds']:.2f} s",
        )
        for example in figures["examples"]:
            self._report.note(f"    {example}")
        self.check_nothing_lost(event)
