"""The faults. Each function injects one, lifts it, and returns a description. The cluster then has its original size."""

import asyncio
from random import Random

from cluster import Cluster
from network import Direction


async def kill(cluster: Cluster, random: Random) -> str:
    victim, delay = cluster.choose_victim(random), random.choice([0, 1, 3])
    await cluster.kill_member(victim)
    await asyncio.sleep(delay)
    successor = await cluster.start_member()
    return f"killed {victim.name}, started {successor.name} after {delay} s"


async def replace(cluster: Cluster, random: Random) -> str:
    victim = cluster.choose_victim(random)
    await cluster.stop_member(victim)
    successor = await cluster.start_member()
    return f"stopped {victim.name}, then started {successor.name}"


async def join(cluster: Cluster, random: Random) -> str:
    victim = cluster.choose_victim(random)
    successor = await cluster.start_member()
    await cluster.settle()
    await cluster.stop_member(victim)
    return f"started {successor.name}, then stopped {victim.name}"


async def pause(cluster: Cluster, random: Random) -> str:
    # The longer pauses last until the other members have declared the victim dead.
    victim, seconds = cluster.choose_victim(random), random.choice([2, 10, 12])
    victim.pause()
    await asyncio.sleep(seconds)
    victim.resume()
    return f"paused {victim.name} for {seconds} s"


async def partition(cluster: Cluster, random: Random) -> str:
    victim, seconds = cluster.choose_victim(random), random.choice([3, 12, 15])
    cluster.network.isolate(victim.host)
    await asyncio.sleep(seconds)
    cluster.network.heal()
    return f"isolated {victim.name} for {seconds} s"


async def one_way(cluster: Cluster, random: Random) -> str:
    victim, direction, seconds = cluster.choose_victim(random), random.choice(list(Direction)), random.choice([1, 3])
    cluster.network.isolate(victim.host, [direction])
    await asyncio.sleep(seconds)
    cluster.network.heal()
    return f"dropped the {direction.name.lower()} packets of {victim.name} for {seconds} s"


async def firewall(cluster: Cluster, random: Random) -> str:
    # The other members take the victim for crashed within a second, so a short fault is enough for a takeover.
    victim, seconds = cluster.choose_victim(random), random.choice([1, 3])
    cluster.network.raise_firewall(victim.host)
    await asyncio.sleep(seconds)
    cluster.network.lower_firewall(victim.host)
    return f"rejected the connections of {victim.name} for {seconds} s"


FAULTS = {fault.__name__: fault for fault in (kill, replace, join, pause, partition, one_way, firewall)}
# These faults need network namespaces.
NETWORK_FAULTS = {"partition", "one_way", "firewall"}
# Owners keep answering during these faults, so reads must not be stale.
GRACEFUL = {"replace", "join"}
