"""The course of a run: rounds of one fault under load, each followed by an audit, and a final check of the replicas."""

import asyncio
from collections.abc import Iterator
from random import Random

from cluster import SIZE, Cluster, ClusterHung
from faults import FAULTS, GRACEFUL
from history import Fault
from workload import Workload


class Scenario:
    def __init__(self, cluster: Cluster, seed: int, rate: float) -> None:
        self._cluster = cluster
        self._history = cluster.history
        # The workload has its own generator, so that the faults of a seed do not depend on how many calls were made.
        self._random = Random(seed)
        self._workload = Workload(cluster, Random(f"workload {seed}"), rate)

    async def run(self, kinds: list[str], seconds: float) -> None:
        """Injects every kind of fault once, and starts further rounds until `seconds` have passed. No member is left running afterwards."""
        try:
            for _ in range(SIZE):
                await self._cluster.start_member()
            await self._cluster.settle()
            await self._workload.populate()
            await self._cluster.settle()
            deadline = self._history.now() + seconds
            for number, kind in enumerate(self._shuffled_forever(kinds)):
                await self._inject(kind)
                await self._workload.audit(number)
                if number + 1 >= len(kinds) and self._history.now() > deadline:
                    await self._audit_replicas(number)
                    break
        except ClusterHung as error:
            self._history.timeouts.append(str(error))
        finally:
            await self._cluster.kill_all()

    def _shuffled_forever(self, kinds: list[str]) -> Iterator[str]:
        while True:
            yield from self._random.sample(kinds, len(kinds))

    async def _inject(self, kind: str) -> None:
        owners = await self._cluster.owners(self._workload.near_cached_keys)
        replicated_until = self._history.now()
        async with self._workload.running():
            await asyncio.sleep(1)
            await self._workload.warm_logins()
            fault = Fault(kind, kind not in GRACEFUL, replicated_until, start=self._history.now(), owners=owners)
            self._history.faults.append(fault)
            # The logouts come in the fault's first moment, while the victim still has its read leases.
            fault.detail, _ = await asyncio.gather(FAULTS[kind](self._cluster, self._random), self._workload.replace_logins())
            await self._cluster.settle()
            fault.end = self._history.now()
            print(f"[{fault.start:.3f}, {fault.end:.3f}] {kind}: {fault.detail}", flush=True)
            await asyncio.sleep(1)
        await self._cluster.settle()

    async def _audit_replicas(self, number: int) -> None:
        """Repeats the last audit after killing two members at once.

        Reads normally go to the owner, so they say nothing about the replicas. With three copies, every key still has a replica after
        the kills, and it must return what the owner returned.
        """
        victims = self._random.sample(self._cluster.members, 2)
        print(f"[{self._history.now():.3f}] checking the replicas: killing {victims[0].name} and {victims[1].name}", flush=True)
        self._cluster.has_lost_quorums = True
        await asyncio.gather(*(self._cluster.kill_member(victim) for victim in victims))
        await self._cluster.settle()
        await self._workload.audit(number)
