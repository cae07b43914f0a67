"""An instance as the platform sees it."""

import math
import signal
from dataclasses import dataclass

from instance import Instance, ScenarioError


@dataclass(frozen=True)
class Release:
    passes_checks: bool = True
    crashes_after_seconds: float = math.inf


GOOD_RELEASE = Release()


@dataclass
class Pod:
    host: int
    release: Release
    # The pod has no instance before this time.
    starts_at: float
    instance: Instance | None = None
    # The platform counts an available pod as healthy. A serving pod also gets the users' calls.
    is_available: bool = False
    is_serving: bool = False
    is_withdrawn: bool = False
    terminated_at: float | None = None
    exited_at: float | None = None

    def withdraw(self) -> None:
        """Takes the pod out of the load balancer for good."""
        self.is_withdrawn = True
        self.is_available = False
        self.is_serving = False

    def kill(self) -> None:
        self.withdraw()
        self.send_signal(signal.SIGKILL)

    def send_signal(self, number: signal.Signals) -> None:
        if self.instance:
            self.instance.process.send_signal(number)

    def peer_id(self) -> str:
        if not self.instance:
            raise ScenarioError("the pod has not started")
        return self.instance.peer_id()
