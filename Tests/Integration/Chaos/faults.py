"""The faults. Each function injects one, lifts it, and returns a description. The cluster then has its original size."""

import asyncio
from random import Random

from cluster import Cluster
from history import Split
from network import Direction

# A split of this many seconds outlasts every timer of the library.
LONG_SPLIT = 60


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
    others = [member.name for member in cluster.members if member is not victim]
    cluster.network.isolate(victim.host)
    await hold_split(cluster, [[victim.name], others], seconds)
    return f"isolated {victim.name} for {seconds} s"


async def even_split(cluster: Cluster, random: Random) -> str:
    """Splits four members into pairs, and starts a fifth that reaches neither pair."""
    leaver = random.choice(cluster.members)
    await cluster.stop_member(leaver)
    await cluster.settle()
    members = random.sample(cluster.members, len(cluster.members))
    pairs = [members[:2], members[2:]]
    cluster.history.faults[-1].victims += [member.name for member in members]
    cluster.network.split([[member.host for member in pair] for pair in pairs] + [[cluster.free_host()]])
    newcomer = await cluster.start_member()
    cluster.history.faults[-1].victims.append(newcomer.name)
    sides = [[member.name for member in pair] for pair in pairs] + [[newcomer.name]]
    await hold_split(cluster, sides, LONG_SPLIT)
    return f"stopped {leaver.name}, then split {sides} for {LONG_SPLIT} s"


async def hold_split(cluster: Cluster, sides: list[list[str]], seconds: float) -> None:
    split = Split(sides, start=cluster.history.now())
    cluster.history.splits.append(split)
    await asyncio.sleep(seconds)
    split.end = cluster.history.now()
    cluster.network.heal()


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


FAULTS = {fault.__name__: fault for fault in (kill, replace, join, pause, partition, even_split, one_way, firewall)}
# These faults take so long that they run only on request.
LONG_FAULTS = {"even_split"}
# These faults need network namespaces.
NETWORK_FAULTS = {"partition", "even_split", "one_way", "firewall"}
# Owners keep answering during these faults, so reads must not be stale.
GRACEFUL = {"replace", "join"}
