"""What the platforms do to a service. Each sequence gets the pods that `boot` returns."""

import math
import time
from collections.abc import Callable

from .orchestrator import Orchestrator
from .pod import GOOD_RELEASE, Pod, Release
from .settings import RedisRole

PLANTED_SESSIONS = 1_000
PLANTED_LOGOUTS = 50
WARM_UP_SECONDS = 3
# A joiner trusts members that are ten seconds old.
TRUSTED_AGE_SECONDS = 11
# The default of both `maxSurge` and `maxUnavailable`.
ROLLOUT_SHARE = 0.25
UNHEALTHY_ROLLOUT_SECONDS = 12
# The assumed time that a platform needs to provide a new task or machine.
PROVISIONING_SECONDS = 13
WRITES_BEFORE_KILL = 50


def boot(platform: Orchestrator, size: int) -> list[Pod]:
    """Starts a warm cluster under load, and begins the measurement."""
    settings = platform.settings
    pods = platform.create(size)
    platform.await_traffic(pods)
    instances = platform.serving()
    members = 1 if settings.redis is RedisRole.YARDSTICK else size
    platform.require("cluster", lambda: all(instance.ask("status") == f"true {members}" for instance in instances))

    instances[0].send("fill", settings.ballast_keys, settings.ballast_value_bytes)
    platform.require("ballast", lambda: bool(instances[0].records("fill")))
    instances[0].wait_until_done("fill")
    platform.call_each("login", [f"planted-{number}" for number in range(PLANTED_SESSIONS)])
    platform.call_each("logout", [platform.users.logged_in.pop() for _ in range(PLANTED_LOGOUTS)])

    platform.start_load()
    age = time.monotonic() - instances[-1].started_at
    platform.wait(max(WARM_UP_SECONDS, TRUSTED_AGE_SECONDS - age))
    platform.begin_measurement()
    return pods


def steady(platform: Orchestrator, old: list[Pod], seconds: float) -> None:
    platform.wait(seconds)


# Kubernetes


def count_available(pods: list[Pod]) -> int:
    return sum(pod.is_available for pod in pods)


class Rollout:
    """Imitates the Deployment controller, which does not count terminating pods."""

    def __init__(self, platform: Orchestrator, old: list[Pod], release: Release = GOOD_RELEASE) -> None:
        self.old = list(old)
        self.new: list[Pod] = []
        self._platform = platform
        self._release = release
        self._replicas = len(old)

    def run(self, until: Callable[[], bool] = lambda: False) -> None:
        def step() -> bool:
            self._reconcile()
            is_complete = not self.old and all(pod.is_serving for pod in self.new)
            return is_complete or until()

        self._platform.require("end of the rollout", step)

    def undo(self) -> None:
        self.old, self.new = self.new, self.old
        self._release = GOOD_RELEASE
        self.run()

    def _reconcile(self) -> None:
        available_min = self._replicas - math.floor(self._replicas * ROLLOUT_SHARE)
        pods_max = self._replicas + math.ceil(self._replicas * ROLLOUT_SHARE)
        self.old.sort(key=lambda pod: pod.is_available)
        while self.old and len(self.old) + count_available(self.new) > available_min:
            self._platform.terminate([self.old.pop(0)])
        room = pods_max - len(self.old) - len(self.new)
        missing = self._replicas - len(self.new)
        self.new += self._platform.create(min(room, missing), self._release)


def roll(platform: Orchestrator, old: list[Pod]) -> None:
    Rollout(platform, old).run()


def undo_halfway(platform: Orchestrator, old: list[Pod]) -> None:
    rollout = Rollout(platform, old)
    rollout.run(until=lambda: count_available(rollout.new) >= len(old) // 2)
    rollout.undo()


def undo_unhealthy(platform: Orchestrator, old: list[Pod]) -> None:
    rollout = Rollout(platform, old, Release(passes_checks=False, crashes_after_seconds=5))
    rollout.run(until=lambda: platform.elapsed() > UNHEALTHY_ROLLOUT_SECONDS)
    rollout.undo()


def undo_crashing(platform: Orchestrator, old: list[Pod]) -> None:
    rollout = Rollout(platform, old, Release(crashes_after_seconds=15))
    rollout.run()
    platform.await_exit(rollout.new)
    rollout.undo()


def scale_down(platform: Orchestrator, old: list[Pod], to: int) -> None:
    platform.terminate(old[to:])


def drain(platform: Orchestrator, old: list[Pod], evicted: int) -> None:
    platform.terminate(old[:evicted])
    platform.await_traffic(platform.create(evicted))


# Other deploys


def one_at_a_time(platform: Orchestrator, old: list[Pod]) -> None:
    for pod in old:
        start_then_stop(platform, [pod])


def start_then_stop(platform: Orchestrator, old: list[Pod], overlap_seconds: float = 0, shares_traffic: bool = True) -> None:
    platform.await_traffic(platform.create(len(old)))
    if not shares_traffic:
        for pod in old:
            pod.withdraw()
    platform.wait(overlap_seconds)
    platform.terminate(old)
    platform.await_exit(old)


def stop_then_start(platform: Orchestrator, old: list[Pod], at_once: int = 1, in_place: bool = True, pause_seconds: float = 0) -> None:
    for first in range(0, len(old), at_once):
        group = old[first : first + at_once]
        platform.terminate(group)
        platform.await_exit(group)
        new = platform.recreate(group) if in_place else platform.create(len(group))
        platform.await_availability(new)
        platform.wait(pause_seconds)
    platform.await_traffic([pod for pod in platform.pods if not pod.is_withdrawn])


# Crashes


def lose_one(platform: Orchestrator, old: list[Pod], rank: int, vanishes: bool = False) -> None:
    """`rank` is the victim's position in the order of peer IDs, which breaks ties between the halves of a cluster."""
    victim = sorted(old, key=Pod.peer_id)[rank]
    if vanishes:
        platform.network.unplug(victim.host)
    victim.kill()
    platform.await_exit([victim])
    if platform.settings.keeps_address:
        platform.await_traffic(platform.recreate([victim]))
    else:
        platform.wait(PROVISIONING_SECONDS)
        platform.await_traffic(platform.create())


def kill_all(platform: Orchestrator, old: list[Pod]) -> None:
    actions = ["login", "logout", "invalidate"] * WRITES_BEFORE_KILL
    platform.await_answers([platform.users.act(action) for action in actions])
    for pod in old:
        pod.kill()
    platform.await_exit(old)
    platform.await_traffic(platform.recreate(old))


# Restarts and outages of Redis


def restart_redis(platform: Orchestrator) -> None:
    platform.log("Redis restarts")
    platform.redis.terminate()
    platform.require("exit of Redis", lambda: not platform.redis.is_running())
    platform.redis.start()


def reboot(platform: Orchestrator, old: list[Pod]) -> None:
    platform.terminate(old)
    platform.await_exit(old)
    restart_redis(platform)
    platform.await_traffic(platform.recreate(old))


def restart_before_redis(platform: Orchestrator, old: list[Pod]) -> None:
    stop_then_start(platform, old, at_once=len(old), pause_seconds=10)
    restart_redis(platform)


def restart_without_redis(platform: Orchestrator, old: list[Pod]) -> None:
    platform.network.block_gateway_port(platform.redis.port)
    platform.wait(seconds=3)
    stop_then_start(platform, old, at_once=len(old), pause_seconds=2)
    platform.network.heal_gateway()
