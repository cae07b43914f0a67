"""One deployment scenario, from its setup to its report."""

import subprocess
import threading
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from instance import ScenarioError
from report import Report

from .isolation import play_isolated
from .orchestrator import Orchestrator
from .pod import Pod
from .sequences import boot
from .settings import RedisRole, Settings
from .subnet import Subnet
from .verdict import FAILED_SECONDS_MAX, judge

# A rollback needs addresses for the old pods, the new ones, and their replacements.
HOSTS_PER_INSTANCE = 3

Sequence = Callable[[Orchestrator, list[Pod]], None]


@dataclass(frozen=True)
class Deployment:
    size: int
    settings: Settings
    description: str
    sequence: Sequence
    failed_seconds_max: float = FAILED_SECONDS_MAX

    def play(self, program: Path, folder: Path, port: int, interrupted: threading.Event) -> Report:
        network = Subnet(port, hosts=HOSTS_PER_INSTANCE * self.size)
        platform = Orchestrator(program, folder, network, self.settings, interrupted)
        try:
            platform.open()
            if self.settings.is_isolated and self.settings.redis is not RedisRole.YARDSTICK:
                play_isolated(platform, self.size)
            else:
                self.sequence(platform, boot(platform, self.size))
                judge(platform, self.failed_seconds_max)
        except (OSError, ValueError, ScenarioError, subprocess.CalledProcessError) as error:
            platform.report.problems.append(f"could not run: {error}")
        finally:
            platform.close()
        if platform.users.calls:
            save_calls(platform)
        return platform.report


def save_calls(platform: Orchestrator) -> None:
    with (platform.folder / "calls").open("w") as file:
        for call in platform.users.calls:
            print(f"{call.began_at:.3f} {call.seconds():.3f} {call.kind} {call.key} {call.version} {call.outcome}", file=file)
