"""Starts and stops members, and waits for them to settle."""

import asyncio
import os
from collections.abc import Callable
from pathlib import Path
from random import Random

from history import History
from member import Member
from network import HOSTS, Loopback, Namespaces

SIZE = 5
# The driver treats the cluster as hung after this many seconds. The limit only ends a broken run, so it is generous.
WAIT_LIMIT = 180


class ClusterHung(Exception):
    """The driver gave up waiting. The message says for what."""


class Cluster:
    def __init__(self, program: Path, network: Loopback | Namespaces, directory: Path, history: History) -> None:
        self.network = network
        self.history = history
        # The directory from which members load rows.
        self.database = directory / "database"
        self.database.mkdir()
        # The members that receive calls. As behind a load balancer without health checks, this includes starting and paused ones.
        self.members: list[Member] = []
        self.killed: set[str] = set()
        # A strict cache that has lost two voters of a slot never recovers, and its members stay unready.
        self.has_lost_quorums = False
        self._program = program
        self._directory = directory
        self._started: list[Member] = []

    def free_host(self) -> int:
        """Returns the host on which the next member starts."""
        return min(set(HOSTS) - {member.host for member in self._started if not member.has_exited})

    async def start_member(self) -> Member:
        name = f"m{len(self._started)}"
        host = self.free_host()
        seeds = self.network.seeds([member.address for member in self.members])
        arguments = [self.network.bind_address(host), ",".join(seeds), name, "0"]
        log = self._directory / f"{name}.log"
        with log.open("wb") as log_file:
            process = await asyncio.create_subprocess_exec(
                *self.network.command_prefix(host),
                self._program,
                *arguments,
                stdin=asyncio.subprocess.PIPE,
                stdout=asyncio.subprocess.PIPE,
                stderr=log_file,
                env=os.environ | {"PEERCACHE_DATABASE": str(self.database), "PEERCACHE_SCENARIO": "logins"},
            )
        member = Member(name, host, process, log, self.history)
        self._started.append(member)
        await wait_until(lambda: member.address is not None or member.has_exited, f"{name} to listen")
        if member.address is None:
            raise ClusterHung(f"{name} exited before it listened")
        try:
            await member.request("coordinate")
        except TimeoutError:
            raise ClusterHung(f"{name} does not answer") from None
        self.members.append(member)
        return member

    def choose_victim(self, random: Random) -> Member:
        """Returns a random member, or in half of the cases the member that last ran the singleton, and records it in the running fault."""
        victim, wants_holder = random.choice(self.members), random.random() < 0.5
        holder = next((event.member for event in reversed(self.history.events) if event.kind == "work"), None)
        victim = next((member for member in self.members if wants_holder and member.name == holder), victim)
        self.history.faults[-1].victims.append(victim.name)
        return victim

    async def owners(self, keys: list[str]) -> dict[str, str]:
        """Returns the name of each key's owner. The cluster must have settled."""
        names = {member.peer_id: member.name for member in self.members}
        owners = {}
        for key in keys:
            try:
                answer = await self.members[0].request(f"owner {key}")
            except TimeoutError:
                answer = None
            if answer is None or answer[-1] not in names:
                raise ClusterHung(f"{self.members[0].name} names no member as the owner of {key}: {answer}")
            owners[key] = names[answer[-1]]
        return owners

    async def stop_member(self, member: Member) -> None:
        """Drains the member and shuts it down gracefully, as a deploy does."""
        self.members.remove(member)
        await wait_until(lambda: member.calls_in_flight == 0, f"{member.name} to answer its calls")
        member.terminate()
        await wait_until(lambda: member.has_exited, f"{member.name} to exit after SIGTERM")

    async def kill_member(self, member: Member) -> None:
        self.members.remove(member)
        self.killed.add(member.name)
        await member.kill()

    async def kill_all(self) -> None:
        for member in self._started:
            await member.kill()

    async def settle(self) -> None:
        """Waits until all members are ready, agree on the placement, and have no slot left to transfer or repair."""
        deadline = self.history.now() + WAIT_LIMIT
        # A single poll can succeed before the members have noticed a fault.
        successes = 0
        while successes < 4:
            await asyncio.sleep(0.25)
            statuses = {member.name: await self._status(member) for member in self.members}
            is_settled = all(problem is None for _, problem in statuses.values()) and len(set(statuses.values())) == 1
            successes = successes + 1 if is_settled else 0
            if not is_settled and self.history.now() > deadline:
                raise ClusterHung(f"waited {WAIT_LIMIT} s for the cluster to settle: {statuses}")

    async def _status(self, member: Member) -> tuple[str, str | None]:
        """Returns the member's placement digest and the reason why it is not settled, if there is one."""
        try:
            state, replication = await member.request("state"), await member.request("replication")
        except TimeoutError:
            raise ClusterHung(f"{member.name} does not report its state") from None
        if state is None or replication is None:
            raise ClusterHung(f"{member.name} has exited")
        _, member_count, _, *words = state
        unready_reasons = [reason for reason in " ".join(words).split("; ") if reason]
        if self.has_lost_quorums:
            unready_reasons = [reason for reason in unready_reasons if "strict caches" not in reason]
        _, digest, slots_out_of_sync = replication
        if int(member_count) != len(self.members):
            return digest, f"sees {member_count} members"
        if unready_reasons:
            return digest, "; ".join(unready_reasons)
        if int(slots_out_of_sync) > 0:
            return digest, f"{slots_out_of_sync} slots are out of sync"
        return digest, None


async def wait_until(condition: Callable[[], bool], description: str) -> None:
    loop = asyncio.get_running_loop()
    deadline = loop.time() + WAIT_LIMIT
    while not condition():
        if loop.time() > deadline:
            raise ClusterHung(f"waited {WAIT_LIMIT} s for {description}")
        await asyncio.sleep(0.02)
