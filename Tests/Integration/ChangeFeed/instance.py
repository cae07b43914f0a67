"""One `peercache-feed-test` process (Tests/Integration/Sources), and the commands on its standard input."""

import json
import select
import subprocess
from pathlib import Path
from typing import Any

from waiting import TIMEOUT_SECONDS, Failure


class Instance:
    def __init__(self, program: Path, release: str, check_seconds: float, environment: dict[str, str], log: Path) -> None:
        self.name = log.stem
        self.release = release
        self.address = environment["PEERCACHE_BIND"]
        self.log = log
        command = [str(program), release, str(check_seconds)]
        with log.open("w") as errors:
            self.process = subprocess.Popen(command, env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=errors)

    def send(self, command: str, **arguments: object) -> None:
        assert self.process.stdin
        try:
            self.process.stdin.write(json.dumps({command: arguments}).encode() + b"\n")
            self.process.stdin.flush()
        except BrokenPipeError:
            raise self._exit_failure() from None

    def receive(self) -> Any:
        assert self.process.stdout
        readable, _, _ = select.select([self.process.stdout], [], [], TIMEOUT_SECONDS)
        if not readable:
            raise Failure(f"{self.name} did not answer within {TIMEOUT_SECONDS} s.")
        line = self.process.stdout.readline()
        if not line:
            raise self._exit_failure()
        answer = json.loads(line)
        if "error" in answer:
            raise Failure(f"{self.name}: {answer['error']}")
        return answer["result"]

    def request(self, command: str, **arguments: object) -> Any:
        self.send(command, **arguments)
        return self.receive()

    def status(self) -> Any:
        return self.request("status")

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def _exit_failure(self) -> Failure:
        return Failure(f"{self.name} exited with status {self.process.wait()}.")
