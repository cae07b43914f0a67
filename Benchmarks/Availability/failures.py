"""Scenarios in which instances or links fail."""

from typing import Literal

import faults
from cluster import Cluster
from ownership import OwnershipWatch

SECONDS = 30
RECOVERY_SECONDS = 5
RESTARTS = 10


def lose(
    cluster: Cluster,
    size: int,
    ranks: list[int],
    loss: faults.Loss,
    seconds: int = SECONDS,
    replace_at: Literal["new address", "same address"] | None = None,
    replace_after: int = 3,
    unlist: bool = False,
) -> None:
    """`ranks` selects the victims by the order of their peer IDs, because the lowest ID breaks ties between halves of a cluster."""
    instances = cluster.boot(size)
    victims = [instances[rank] for rank in ranks]
    cluster.exclude(*victims)
    for victim in victims:
        loss(cluster, victim)
    if unlist:
        cluster.unlist(*(victim.host for victim in victims))
    if replace_at:
        cluster.wait(replace_after)
        for victim in victims:
            cluster.start(victim.host if replace_at == "same address" else None)
    cluster.wait_until_second(seconds)


def freeze(cluster: Cluster) -> None:
    instances = cluster.boot(3)
    for instance in instances:
        instance.pause()
    cluster.sleep(seconds=20)
    cluster.begin_measurement()
    for instance in instances:
        instance.resume()
    cluster.wait(seconds=15)


def throttled(cluster: Cluster, period: float) -> None:
    victim = cluster.boot(4)[0]
    cluster.exclude(victim)
    faults.throttle(cluster, victim, SECONDS, period)


def sick_pool(cluster: Cluster, sickness: faults.Sickness) -> None:
    victim = cluster.boot(4)[0]
    cluster.exclude(victim)
    victim.perform("drain")
    sickness(cluster, victim, SECONDS)
    cluster.wait(RECOVERY_SECONDS)


def join_during_blocked_pool(cluster: Cluster) -> None:
    victim = cluster.boot(4)[0]
    cluster.exclude(victim)
    victim.perform("drain")
    faults.start_blocking_pool(victim, SECONDS)
    cluster.wait(seconds=3)
    cluster.start()
    cluster.wait_until_second(SECONDS + RECOVERY_SECONDS)


def crash_loop(cluster: Cluster) -> None:
    victim, observer, *_ = cluster.boot(4)
    ownership = OwnershipWatch(observer)
    cluster.exclude(victim)
    for _restart in range(RESTARTS):
        faults.kill(cluster, victim)
        cluster.wait(seconds=1)
        victim = cluster.start(victim.host)
        cluster.exclude(victim)
        cluster.wait(seconds=2)
    cluster.report.note(f"{ownership.moves()} ownership moves in {RESTARTS} restarts")


def broken_link(cluster: Cluster, stopped: int = 0) -> None:
    _, first, second, *others = cluster.boot(4)
    cluster.network.drop_packets(first.host, source=second.host)
    cluster.network.drop_packets(second.host, source=first.host)
    cluster.wait(seconds=5)
    if stopped:
        cluster.stop(*others[:stopped])
    cluster.wait_until_second(40)
    # The audit of the sessions must reach every owner.
    cluster.network.heal(first.host)
    cluster.network.heal(second.host)
