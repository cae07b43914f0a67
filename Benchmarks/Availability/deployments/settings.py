"""How a platform treats its instances, and how the service is configured."""

from collections.abc import Callable
from dataclasses import dataclass, replace
from enum import Enum, auto
from typing import Literal

LARGE_VALUE_BYTES = 10_000
APPLICATION_START_SECONDS = 2


class RedisRole(Enum):
    NONE = auto()
    TIER = auto()
    DURABLE_TIER = auto()
    # The service uses Redis instead of PeerCache.
    YARDSTICK = auto()


@dataclass(frozen=True)
class Settings:
    # The time from SIGTERM to SIGKILL.
    grace_seconds: float = 30
    # The time until a new pod has a process. This assumes that its image is cached.
    start_delay_seconds: float = 2
    # The record with which an instance passes the health check, and the time from then until it gets traffic. Without a health check, a
    # pod is available as soon as its container runs, which is APPLICATION_START_SECONDS before its instance starts.
    health_check: Literal["none", "listening", "ready"] = "listening"
    probe_delay_seconds: float = 1
    discovery: Literal["all pods", "available pods", "loopback"] = "all pods"
    dns_lag_seconds: float = 0
    # If true, the port of a dead process refuses connections. Otherwise its address stops responding.
    keeps_address: bool = False
    # If true, the instances reach Redis but not each other.
    is_isolated: bool = False
    is_throttled: bool = False
    redis: RedisRole = RedisRole.NONE
    memory: str = "64MB"
    # Ballast consists of reloadable values that give handoffs something to move.
    ballast_keys: int = 5_000
    ballast_value_bytes: int = 200


# By default, a pod has no probes, and a headless Service lists neither unready nor terminating pods.
KUBERNETES = Settings(start_delay_seconds=1 + APPLICATION_START_SECONDS, health_check="none", discovery="available pods")
ECS = Settings()
# Only the name in RENDER_DISCOVERY_SERVICE lists the instances.
RENDER = Settings()
IN_POD = Settings(keeps_address=True)
DOCKER = Settings(grace_seconds=10, start_delay_seconds=1)
# Kamal runs one container on each host, in a network that other hosts cannot reach.
KAMAL_HOSTS = replace(DOCKER, is_isolated=True)
FLY = Settings(grace_seconds=5)
RAILWAY = Settings(grace_seconds=0)
SYSTEMD = Settings(grace_seconds=90, start_delay_seconds=0, keeps_address=True)


@dataclass(frozen=True)
class Variant:
    description: str
    apply: Callable[[Settings], Settings]


def with_ballast(megabytes: int, memory: str) -> Variant:
    keys = megabytes * 1_000_000 // LARGE_VALUE_BYTES
    return Variant(
        f"{megabytes} MB of reloadable values, with {memory} of memory",
        lambda base: replace(base, ballast_keys=keys, ballast_value_bytes=LARGE_VALUE_BYTES, memory=memory),
    )


VARIANTS = {
    "tier": Variant("Redis is the tier", lambda base: replace(base, redis=RedisRole.TIER)),
    "durable": Variant("Redis is the tier, and is declared durable", lambda base: replace(base, redis=RedisRole.DURABLE_TIER)),
    "redis": Variant("the yardstick: Redis instead of PeerCache", lambda base: replace(base, redis=RedisRole.YARDSTICK)),
    "lag5": Variant("DNS is 5 s behind", lambda base: replace(base, dns_lag_seconds=5)),
    "lag30": Variant("DNS is 30 s behind", lambda base: replace(base, dns_lag_seconds=30)),
    "readydns": Variant("DNS lists only the instances that pass the health check", lambda base: replace(base, discovery="available pods")),
    "single": Variant("each instance lists only its loopback address", lambda base: replace(base, discovery="loopback")),
    "gated": Variant("the platform waits for `peer.readiness`", lambda base: replace(base, health_check="ready")),
    "slowprobe": Variant("the health check takes 10 s to notice an instance", lambda base: replace(base, probe_delay_seconds=10)),
    "grace30": Variant("SIGKILL follows SIGTERM after 30 s", lambda base: replace(base, grace_seconds=30)),
    "throttled": Variant("every instance runs for 25 of every 100 ms", lambda base: replace(base, is_throttled=True)),
    "40mb": with_ballast(40, memory="64MB"),
    "150mb": with_ballast(150, memory="256MB"),
    "300mb": with_ballast(300, memory="512MB"),
    "500mb": with_ballast(500, memory="1GB"),
    "900mb": with_ballast(900, memory="2GB"),
}
