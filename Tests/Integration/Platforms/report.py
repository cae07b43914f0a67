"""Prints the checks and measurements of one scenario."""

import sys
from pathlib import Path


class Report:
    def __init__(self, scenario: str, logs: Path) -> None:
        self.scenario = scenario
        self.has_failed = False
        # The folder for the logs of this scenario's containers.
        self.logs = logs / scenario
        self.logs.mkdir(parents=True)

    def check(self, condition: bool, text: str) -> None:
        if not condition:
            self.has_failed = True
        self._print("✓" if condition else "✗", text)

    def note(self, text: str) -> None:
        self._print(" ", text)

    def logs_that_contain(self, text: str) -> list[str]:
        return sorted(log.name for log in self.logs.iterdir() if text in log.read_text())

    def _print(self, mark: str, text: str) -> None:
        # A single write keeps the lines of concurrent scenarios apart.
        sys.stdout.write(f"{mark} {self.scenario}: {text}\n")
        sys.stdout.flush()
