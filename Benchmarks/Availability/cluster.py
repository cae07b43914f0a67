"""The orchestrator and load balancer of one scenario."""

import threading
import time
from collections.abc import Callable
from pathlib import Path

from instance import Instance, ScenarioError
from network import HOSTS_MAX, Network
from report import Report

CALLS_PER_SECOND = 250
POLL_SECONDS = 0.1
WARM_UP_SECONDS = 4
START_TIMEOUT_SECONDS = 30
STOP_TIMEOUT_SECONDS = 30
SETTLE_TIMEOUT_SECONDS = 60
DISCOVERY_FILE = "discovery"


class Cluster:
    def __init__(self, program: Path, folder: Path, network: Network, interrupted: threading.Event) -> None:
        self.folder = folder
        self.network = network
        self.report = Report()
        self.instances: list[Instance] = []
        self.program_options: list[str] = []
        self.began_at = time.monotonic()
        self.has_sessions = False
        self._program = program
        self._interrupted = interrupted
        self._calls_per_second = 0
        self._free_hosts = iter(range(HOSTS_MAX))
        self._listed_hosts: set[int] = set()
        self._cpu_seconds_before: dict[Instance, float] = {}

    def close(self) -> None:
        for instance in self.instances:
            instance.close()
        self.network.close()

    # Starting and stopping instances

    def boot(self, count: int, keys: int = 0) -> list[Instance]:
        """Starts a warm cluster under load, begins the measurement, and returns the instances in the order of their peer IDs."""
        self.add(count)
        self.settle()
        self.instances[0].perform("plant")
        self.instances[0].perform("fill", keys)
        self.has_sessions = True
        self.set_load(CALLS_PER_SECOND)
        self.wait(WARM_UP_SECONDS)
        self.begin_measurement()
        return sorted(self.instances, key=Instance.peer_id)

    def list_new_host(self) -> int:
        host = next(self._free_hosts)
        self._listed_hosts.add(host)
        self._publish_hosts()
        return host

    def unlist(self, *hosts: int) -> None:
        self._listed_hosts -= set(hosts)
        self._publish_hosts()

    def start(self, host: int | None = None) -> Instance:
        if host is None:
            host = self.list_new_host()
        ip_address, port = self.network.endpoint(host)
        command = [*self.network.command_prefix(host), str(self._program), ip_address, str(port), DISCOVERY_FILE, *self.program_options]
        instance = Instance(command, host, files=self.folder / str(len(self.instances)))
        self.instances.append(instance)
        return instance

    def add(self, count: int = 1, timeout: float = START_TIMEOUT_SECONDS) -> None:
        """Starts instances and waits until they are ready. Discovery lists all of them before the first one starts."""
        hosts = [self.list_new_host() for _ in range(count)]
        added = [self.start(host) for host in hosts]
        self.wait(timeout, until=lambda: all(instance.is_serving for instance in added))

    def settle(self) -> None:
        """Waits until every instance is ready and sees all the others."""
        status = f"true {len(self.instances)}"
        if not self.wait(SETTLE_TIMEOUT_SECONDS, until=lambda: all(instance.ask("status") == status for instance in self.instances)):
            raise ScenarioError("the cluster did not settle")

    def stop(self, *instances: Instance) -> None:
        start = time.monotonic()
        self.unlist(*(instance.host for instance in instances))
        for instance in instances:
            instance.is_serving = False
            instance.process.terminate()
        self._balance()
        have_stopped = self.wait(STOP_TIMEOUT_SECONDS, until=lambda: all(instance.process.poll() == 0 for instance in instances))
        self.report.expect(have_stopped, f"no clean stop in {STOP_TIMEOUT_SECONDS} s")
        self.report.note(f"stop {time.monotonic() - start:.1f} s")

    def write_file(self, name: str, text: str) -> None:
        """Atomically replaces a file that the instances read."""
        draft = self.folder / f"{name}.new"
        draft.write_text(text)
        draft.replace(self.folder / name)

    def _publish_hosts(self) -> None:
        self.write_file(DISCOVERY_FILE, "\n".join(self.network.address(host) for host in sorted(self._listed_hosts)))

    # Load

    def serving(self) -> list[Instance]:
        return [instance for instance in self.instances if instance.is_serving]

    def healthy(self) -> list[Instance]:
        return [instance for instance in self.instances if instance.is_healthy]

    def set_load(self, calls_per_second: int) -> None:
        self._calls_per_second = calls_per_second
        self._balance()

    def exclude(self, *victims: Instance) -> None:
        """Takes instances out of the load and the results. Discovery still lists them."""
        for victim in victims:
            victim.is_healthy = False
            victim.is_serving = False
            victim.send("load", 0)
        self._balance()

    def _balance(self) -> None:
        serving = self.serving()
        for instance in serving:
            instance.send("load", self._calls_per_second // len(serving))

    def _admit_ready_instances(self) -> None:
        for instance in self.healthy():
            if not instance.is_serving and instance.host in self._listed_hosts and instance.records("ready"):
                instance.is_serving = True
                self._balance()

    # Time

    def begin_measurement(self) -> None:
        self.began_at = time.monotonic()
        self._cpu_seconds_before = {instance: instance.cpu_seconds() for instance in self.instances}
        # This file relates the times of the records to those of the logs.
        self.write_file("began", f"{self.began_at} {time.strftime('%T')}\n")

    def elapsed(self) -> float:
        return time.monotonic() - self.began_at

    def cores_used(self) -> float:
        running = [instance for instance in self.instances if instance.process.poll() is None]
        cpu_seconds = sum(instance.cpu_seconds() - self._cpu_seconds_before.get(instance, 0) for instance in running)
        return cpu_seconds / self.elapsed()

    def sleep(self, seconds: float) -> None:
        if self._interrupted.wait(seconds):
            raise ScenarioError("interrupted")

    def wait(self, seconds: float, until: Callable[[], bool] = lambda: False) -> bool:
        """Returns whether the condition was met in time. Meanwhile, new instances get their share of the load once they are ready."""
        deadline = time.monotonic() + seconds
        while time.monotonic() < deadline:
            self._admit_ready_instances()
            if until():
                return True
            self.sleep(POLL_SECONDS)
        return False

    def wait_until_second(self, second: float) -> None:
        self.wait(second - self.elapsed())
