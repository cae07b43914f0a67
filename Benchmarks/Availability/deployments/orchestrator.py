"""The platform of one scenario. Unlike `Cluster`, it follows its own schedule, whether or not the peers are ready."""

import itertools
import math
import secrets
import signal
import sys
import threading
import time
from collections.abc import Callable
from pathlib import Path

from instance import ANSWER_TIMEOUT_SECONDS, Instance, ScenarioError
from report import Report

from .dns import DNS, MOUNT_PREFIX, PEERS_NAME
from .pod import GOOD_RELEASE, Pod, Release
from .redis_server import RedisServer
from .settings import APPLICATION_START_SECONDS, RedisRole, Settings
from .subnet import Subnet
from .users import Call, Users

TICK_SECONDS = 0.05
CALLS_PER_TICK = 4
STEP_TIMEOUT_SECONDS = 120
CALLS_PER_BATCH = 100
RETRY_TIMEOUT_SECONDS = 60
# A throttled instance runs in one of the phases.
THROTTLE_PHASES = 4
THROTTLE_PHASE_SECONDS = 0.025
EXPECTED_EXIT_STATUSES = (0, -signal.SIGKILL, -signal.SIGTERM)
YARDSTICK = Path(__file__).resolve().with_name("yardstick.py")


class Orchestrator:
    """Pods, DNS and users make progress only during `wait`."""

    def __init__(self, program: Path, folder: Path, network: Subnet, settings: Settings, interrupted: threading.Event) -> None:
        self.folder = folder
        self.network = network
        self.settings = settings
        self.report = Report()
        self.pods: list[Pod] = []
        self.users = Users(folder, self.serving)
        self.redis = RedisServer(folder, network)
        self.began_at = time.monotonic()
        self._program = program
        self._interrupted = interrupted
        self._dns = DNS(folder)
        self._secret = secrets.token_hex(32)
        self._free_hosts = itertools.count()
        self._instances: list[Instance] = []
        self._has_load = False
        self._throttler = threading.Thread(target=self._throttle)

    def open(self) -> None:
        self.folder.mkdir(parents=True, exist_ok=True)
        (self.folder / "events").write_text("")
        self.network.open()
        self._dns.open()
        self.users.write_database()
        if self.settings.redis is not RedisRole.NONE:
            self.redis.start()

    def close(self) -> None:
        self.stop_load()
        for instance in self._instances:
            instance.close()
        self.redis.close()
        self.network.close()

    def log(self, event: str) -> None:
        with (self.folder / "events").open("a") as file:
            print(f"{time.monotonic():.2f} {time.strftime('%T')} {event}", file=file)

    # Starting and stopping pods

    def create(self, count: int = 1, release: Release = GOOD_RELEASE) -> list[Pod]:
        return [self._schedule(next(self._free_hosts), release) for _ in range(count)]

    def recreate(self, pods: list[Pod]) -> list[Pod]:
        """Creates pods at the addresses of pods that have exited."""
        return [self._schedule(pod.host, GOOD_RELEASE) for pod in pods]

    def terminate(self, pods: list[Pod]) -> None:
        for pod in pods:
            self.log(f"SIGTERM at host {pod.host}")
            pod.withdraw()
            pod.terminated_at = time.monotonic()
            pod.send_signal(signal.SIGTERM)
            if not pod.instance or pod.exited_at:
                pod.exited_at = pod.terminated_at

    def _schedule(self, host: int, release: Release) -> Pod:
        pod = Pod(host, release, starts_at=time.monotonic() + self.settings.start_delay_seconds)
        self.pods.append(pod)
        return pod

    def _start(self, host: int) -> Instance:
        number = len(self._instances)
        self.log(f"instance {number} starts at host {host}")
        self.network.plug(host)
        if self.settings.is_isolated:
            self.network.isolate(host)
        command = [*self.network.command_prefix(host), *MOUNT_PREFIX, *self._service_command()]
        instance = Instance(command, host, files=self.folder / str(number))
        self._instances.append(instance)
        return instance

    def _service_command(self) -> list[str]:
        if self.settings.redis is RedisRole.YARDSTICK:
            return [sys.executable, str(YARDSTICK), self.redis.url]
        variables = [f"PEERCACHE_SECRET={self._secret}", f"PEERCACHE_MEMORY={self.settings.memory}"]
        if self.settings.discovery == "loopback":
            variables.append(f"PEERCACHE_PEERS=127.0.0.1:{self.network.first_port}")
        else:
            variables.append(f"PEERCACHE_DNS={PEERS_NAME}:{self.network.first_port}")
        if self.settings.redis is not RedisRole.NONE:
            variables.append(f"PEERCACHE_TIER={self.redis.url}")
        if self.settings.redis is RedisRole.DURABLE_TIER:
            variables.append("PEERCACHE_TIER_DURABLE=true")
        return ["env", *variables, str(self._program), "--deployed"]

    def _supervise(self, pod: Pod, instance: Instance) -> None:
        status = instance.process.poll()
        crashes_at = instance.started_at + pod.release.crashes_after_seconds
        grace_ends_at = (pod.terminated_at or math.inf) + self.settings.grace_seconds
        passed_checks = instance.records("ready" if self.settings.health_check == "ready" else "listening")
        if status is not None:
            self._record_exit(pod, status)
        elif time.monotonic() > min(crashes_at, grace_ends_at):
            pod.kill()
        elif passed_checks and pod.release.passes_checks and not pod.is_withdrawn:
            pod.is_serving = time.monotonic() > passed_checks[0].time + self.settings.probe_delay_seconds
            pod.is_available = pod.is_available or pod.is_serving

    def _start_unchecked_containers(self) -> None:
        for pod in self.pods:
            if not pod.is_available and not pod.is_withdrawn and time.monotonic() >= pod.starts_at - APPLICATION_START_SECONDS:
                self.network.plug(pod.host)
                pod.is_available = True

    def _record_exit(self, pod: Pod, status: int) -> None:
        self.log(f"exit {status} at host {pod.host}")
        if status not in EXPECTED_EXIT_STATUSES:
            raise ScenarioError(f"an instance exited with status {status}")
        pod.withdraw()
        pod.exited_at = time.monotonic()
        if not self.settings.keeps_address:
            self.network.unplug(pod.host)

    def _update_dns(self, pods: list[Pod]) -> None:
        # DNS is imperfect only under load, so that the first cluster forms quickly.
        lag_seconds = self.settings.dns_lag_seconds if self._has_load else 0
        if self._has_load and self.settings.discovery == "available pods":
            pods = [pod for pod in self.pods if pod.is_available]
        self._dns.update({self.network.endpoint(pod.host)[0] for pod in pods}, lag_seconds)

    # Load

    def serving(self) -> list[Instance]:
        return [pod.instance for pod in self.pods if pod.instance and pod.is_serving]

    def start_load(self) -> None:
        self._has_load = True
        if self.settings.is_throttled:
            self._throttler.start()

    def stop_load(self) -> None:
        self._has_load = False
        if self._throttler.is_alive():
            self._throttler.join()

    def call_each(self, kind: str, keys: list[str]) -> list[Call]:
        """Returns one successful call for each key. Calls that fail are retried."""
        deadline = time.monotonic() + RETRY_TIMEOUT_SECONDS
        successes: list[Call] = []
        while keys:
            if time.monotonic() > deadline:
                raise ScenarioError(f"{kind} still fails after {RETRY_TIMEOUT_SECONDS} s")
            calls = [self.users.send(kind, key) for key in keys[:CALLS_PER_BATCH]]
            self.await_answers(calls)
            successes += [call for call in calls if call.has_succeeded()]
            keys = keys[CALLS_PER_BATCH:] + [call.key for call in calls if not call.has_succeeded()]
        return successes

    def _throttle(self) -> None:
        phase = 0
        while self._has_load:
            for instance in self._instances:
                if instance.host % THROTTLE_PHASES == phase:
                    instance.resume()
                else:
                    instance.pause()
            phase = (phase + 1) % THROTTLE_PHASES
            time.sleep(THROTTLE_PHASE_SECONDS)
        for instance in self._instances:
            instance.resume()

    # Time

    def begin_measurement(self) -> None:
        self.began_at = time.monotonic()
        self.log("the measurement begins")

    def elapsed(self) -> float:
        return time.monotonic() - self.began_at

    def wait(self, seconds: float, until: Callable[[], bool] = lambda: False) -> bool:
        """Returns whether the condition was met in time."""
        deadline = time.monotonic() + seconds
        while time.monotonic() < deadline:
            self._advance_pods()
            if until():
                return True
            if self._has_load and self.serving():
                self.users.act_randomly(CALLS_PER_TICK)
            if self._interrupted.wait(TICK_SECONDS):
                raise ScenarioError("interrupted")
        return False

    def require(self, event: str, condition: Callable[[], bool], seconds: float = STEP_TIMEOUT_SECONDS) -> None:
        if not self.wait(seconds, until=condition):
            raise ScenarioError(f"no {event} in {seconds} s")

    def await_traffic(self, pods: list[Pod]) -> None:
        self.require("healthy instance", lambda: all(pod.is_serving for pod in pods))

    def await_availability(self, pods: list[Pod]) -> None:
        self.require("available pod", lambda: all(pod.is_available for pod in pods))

    def await_exit(self, pods: list[Pod]) -> None:
        self.require("exit", lambda: all(pod.exited_at for pod in pods))

    def await_answers(self, calls: list[Call]) -> None:
        self.require("answer", lambda: all(call.is_answered() for call in calls), ANSWER_TIMEOUT_SECONDS)

    def _advance_pods(self) -> None:
        if self.settings.health_check == "none":
            self._start_unchecked_containers()
        running = [pod for pod in self.pods if pod.starts_at <= time.monotonic() and not pod.exited_at]
        self._update_dns(running)
        for pod in running:
            if not pod.instance:
                pod.instance = self._start(pod.host)
            self._supervise(pod, pod.instance)
            self.users.collect_answers(pod.instance)
