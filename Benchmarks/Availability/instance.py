"""One process of peercache-availability. Commands.swift describes the commands that it accepts."""

import http.client
import math
import os
import signal
import subprocess
import time
from collections import defaultdict
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path

ANSWER_TIMEOUT_SECONDS = 30
POLL_SECONDS = 0.03
# The positions of utime and stime in /proc/PID/stat, counted from the field after the program's name.
CPU_TICK_FIELDS = slice(11, 13)


class ScenarioError(Exception):
    """The scenario could not be set up or measured."""


@dataclass(frozen=True)
class Record:
    """A line of an instance's output. Its time is comparable with `time.monotonic()`."""

    time: float
    text: str


class Instance:
    def __init__(self, command: list[str], host: int, files: Path) -> None:
        self.host = host
        self.log_file = files.with_suffix(".log")
        self.started_at = time.monotonic()
        # Only the calls of healthy instances are judged.
        self.is_healthy = True
        self.is_serving = False
        self._records: defaultdict[str, list[Record]] = defaultdict(list)
        self._partial_line = ""
        self._answers_before: dict[str, int] = {}

        output = files.with_suffix(".records")
        with output.open("w") as records, self.log_file.open("w") as log:
            # With a session of its own, the process is scheduled like a separate container.
            self.process = subprocess.Popen(
                command, cwd=files.parent, stdin=subprocess.PIPE, stdout=records, stderr=log, bufsize=0, start_new_session=True
            )
        self._output = output.open()

    def close(self) -> None:
        self.process.kill()
        self.process.communicate()
        self._output.close()

    def pause(self) -> None:
        self.process.send_signal(signal.SIGSTOP)

    def resume(self) -> None:
        self.process.send_signal(signal.SIGCONT)

    def records(self, kind: str) -> list[Record]:
        lines = (self._partial_line + self._output.read()).split("\n")
        self._partial_line = lines.pop()
        for line in lines:
            timestamp, name, *words = line.split()
            self._records[name].append(Record(float(timestamp), " ".join(words)))
        return self._records[kind]

    def send(self, command: str, *arguments: int | str) -> None:
        assert self.process.stdin is not None
        self._answers_before[command] = len(self.records(command))
        line = " ".join([command, *map(str, arguments)])
        self.process.stdin.write(f"{line}\n".encode())

    def answer(self, command: str) -> str:
        """Waits for the answer to a command that has been sent."""
        deadline = time.monotonic() + ANSWER_TIMEOUT_SECONDS
        while len(self.records(command)) == self._answers_before[command]:
            if time.monotonic() > deadline:
                return "no answer"
            time.sleep(POLL_SECONDS)
        return self.records(command)[-1].text

    def ask(self, command: str, *arguments: int | str) -> str:
        self.send(command, *arguments)
        return self.answer(command)

    def wait_until_done(self, command: str) -> None:
        answer = self.answer(command)
        if answer != "done":
            raise ScenarioError(f"{command}: {answer}")

    def perform(self, command: str, *arguments: int | str) -> None:
        self.send(command, *arguments)
        self.wait_until_done(command)

    def peer_id(self) -> str:
        return self.records("id")[0].text

    def seconds_to_ready(self) -> float:
        ready = self.records("ready")
        return ready[0].time - self.started_at if ready else math.inf

    def cpu_seconds(self) -> float:
        status = Path(f"/proc/{self.process.pid}/stat").read_text()
        fields = status.rpartition(")")[2].split()
        return sum(int(ticks) for ticks in fields[CPU_TICK_FIELDS]) / os.sysconf("SC_CLK_TCK")

    def metric(self, name: str) -> float:
        """Returns the sum of a metric's series. The instance must have been started with `--admin`."""
        port = int(self.ask("admin").rpartition(":")[2])
        with closing(http.client.HTTPConnection("127.0.0.1", port, timeout=ANSWER_TIMEOUT_SECONDS)) as connection:
            connection.request("GET", "/metrics")
            lines = connection.getresponse().read().decode().splitlines()
        values = [float(line.split()[-1]) for line in lines if line.startswith((name + " ", name + "{"))]
        if not values:
            raise ScenarioError(f"there is no metric {name}")
        return sum(values)
