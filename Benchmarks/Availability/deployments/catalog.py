"""The list of deployment scenarios. The number at the end of a name is the number of instances."""

import math
from dataclasses import replace
from functools import partial

from . import sequences
from .deployment import Deployment, Sequence
from .sequences import (
    drain,
    lose_one,
    scale_down,
    start_then_stop,
    steady,
    stop_then_start,
)
from .settings import (
    DOCKER,
    ECS,
    FLY,
    IN_POD,
    KAMAL_HOSTS,
    KUBERNETES,
    RAILWAY,
    RENDER,
    SYSTEMD,
    VARIANTS,
    RedisRole,
    Settings,
)

CAREFUL = Settings(grace_seconds=45, health_check="ready")
WITH_TIER = replace(SYSTEMD, redis=RedisRole.TIER)
WITH_DURABLE_TIER = replace(SYSTEMD, redis=RedisRole.DURABLE_TIER)


def family(name: str, sizes: list[int], settings: Settings, description: str, sequence: Sequence) -> dict[str, Deployment]:
    return {f"{name}-{size}": Deployment(size, settings, description, sequence) for size in sizes}


DEPLOYMENTS = {
    **family("steady", [2], KUBERNETES, "no deploy and no fault", partial(steady, seconds=5)),
    **family("documented", [3], CAREFUL, "one instance at a time, each after its successor is ready", sequences.one_at_a_time),
    **family("k8s", [1, 2, 4, 8], KUBERNETES, "a Deployment's rolling update", sequences.roll),
    **family("hpa", [8], KUBERNETES, "the autoscaler removes all but 2 at once", partial(scale_down, to=2)),
    **family("hpa", [2], KUBERNETES, "the autoscaler removes 1", partial(scale_down, to=1)),
    **family("drain-1-of", [1, 2], KUBERNETES, "a node with 1 pod is drained", partial(drain, evicted=1)),
    **family("drain-2-of", [2, 3], KUBERNETES, "a node with 2 pods is drained", partial(drain, evicted=2)),
    **family("statefulset", [1, 2, 3], KUBERNETES, "each pod stops and returns at a new address", partial(stop_then_start, in_place=False)),
    **family("rollback", [2, 4], KUBERNETES, "a rollout is undone halfway", sequences.undo_halfway),
    **family("rollback-unhealthy", [1, 2, 4], IN_POD, "an unhealthy release joins, crashes and is undone", sequences.undo_unhealthy),
    **family("rollback-crashing", [2], IN_POD, "a release rolls out, crashes after 15 s and is undone", sequences.undo_crashing),
    **family("ecs", [1, 2, 4], ECS, "all new tasks start, and the old ones stop 5 s later", partial(start_then_stop, overlap_seconds=5)),
    **family("fly-idle", [1, 2, 4], FLY, "all idle machines stop, and a request starts them again", partial(stop_then_start, at_once=4)),
    **family("fly-rolling", [1, 2], FLY, "each machine restarts and is watched for 10 s", partial(stop_then_start, pause_seconds=9)),
    **family("fly-rolling", [4], FLY, "as fly-rolling-2, with 2 at a time", partial(stop_then_start, at_once=2, pause_seconds=9)),
    **family("fly-bluegreen", [2], FLY, "all new and old machines overlap for 20 s", partial(start_then_stop, overlap_seconds=20)),
    **family("compose", [1, 2, 3], DOCKER, "`docker compose up` stops all, and then starts all", partial(stop_then_start, at_once=3)),
    **family("systemd", [1, 2, 3], SYSTEMD, "`systemctl restart` on one host after the other", stop_then_start),
    **family("kamal", [1], DOCKER, "the old container stops once the new one, with the same alias, is healthy", start_then_stop),
    **family("kamal", [2, 3], KAMAL_HOSTS, "the containers of different hosts cannot connect", partial(steady, seconds=10)),
    **family(
        "render",
        [1, 2, 3],
        RENDER,
        "the old instances stop 60 s after losing their traffic",
        partial(start_then_stop, overlap_seconds=60, shares_traffic=False),
    ),
    **family("railway", [1, 2, 3], RAILWAY, "the old instances stop without grace once the new ones are healthy", start_then_stop),
    **family("kill-in-pod", [2], IN_POD, "a process is killed and restarts at its address", partial(lose_one, rank=0)),
    **family("kill-task-low", [2], ECS, "the lower ID is killed, and is replaced elsewhere after 15 s", partial(lose_one, rank=0)),
    **family("kill-task-high", [2], ECS, "the higher ID is killed, and is replaced elsewhere after 15 s", partial(lose_one, rank=1)),
    **family("vanish-low", [2, 3], ECS, "the lowest ID vanishes, and is replaced after 15 s", partial(lose_one, rank=0, vanishes=True)),
    **family("vanish-high", [2], ECS, "the higher ID vanishes, and is replaced after 15 s", partial(lose_one, rank=1, vanishes=True)),
    **family("kill-all", [1, 3], IN_POD, "all are killed right after a burst of writes", sequences.kill_all),
    "unreachable": Deployment(2, replace(ECS, is_isolated=True), "2 are in DNS, but cannot reach each other", partial(steady, seconds=10)),
    **family("tier-reboot", [1], WITH_DURABLE_TIER, "the service and its durable tier restart together", sequences.reboot),
    **family("tier-restart", [1], WITH_DURABLE_TIER, "the durable tier restarts 10 s after the service", sequences.restart_before_redis),
    "tier-outage-1": Deployment(
        1, WITH_TIER, "a restart while the tier is unreachable; calls may fail", sequences.restart_without_redis, failed_seconds_max=math.inf
    ),
}


def find_deployment(name: str) -> Deployment | None:
    """Looks up a name of the form SCENARIO[+VARIANT...]."""
    scenario, *variants = name.split("+")
    if scenario not in DEPLOYMENTS or any(variant not in VARIANTS for variant in variants):
        return None
    settings = DEPLOYMENTS[scenario].settings
    for variant in variants:
        settings = VARIANTS[variant].apply(settings)
    return replace(DEPLOYMENTS[scenario], settings=settings)
