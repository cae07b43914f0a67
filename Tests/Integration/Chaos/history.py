"""The record of a run. The driver writes it, and the checkers read nothing else. Times are seconds on the driver's monotonic clock."""

import dataclasses
import enum
import json
import math
import time
from collections import defaultdict
from dataclasses import dataclass, field
from pathlib import Path

# A near-cache hit needs no other member. If one takes this many seconds, its member has not had the processor.
STALL = 0.1
# The other members may treat a member as slow for this many seconds after a stall.
STALL_MEMORY = 1


class Outcome(str, enum.Enum):
    OK = "ok"
    REJECTED = "rejected"  # The call failed with an error that guarantees it had no effect.
    UNKNOWN = "unknown"  # The call may take effect now, later or never.
    ERROR = "error"  # The call failed with an error that no injected fault explains.
    HUNG = "hung"  # A running process never answered.


@dataclass
class Call:
    member: str
    operation: str
    key: str
    # The value that was written or returned, or None for a miss. For `invalidate`, it is the row's new version.
    value: int | None = None
    start: float = 0
    end: float = math.inf
    outcome: Outcome = Outcome.UNKNOWN
    error: str = ""
    # Set on the reads of an audit, which runs while the cluster is settled and nothing is written.
    audit: int | None = None
    # Whether the near cache has certainly served this read.
    is_near_hit: bool = False
    # Whether a member that does not own the key has certainly served this read itself, from its store or its near cache.
    is_replica_hit: bool = False
    # Whether this row's invalidation returned while its member had removals queued.
    is_queued: bool = False
    # The ID that a login returned.
    session_id: str | None = None

    def __str__(self) -> str:
        source = "near hit" if self.is_near_hit else "replica hit" if self.is_replica_hit else ""
        result = self.error or source or self.outcome.value
        return f"[{self.start:.3f}, {self.end:.3f}] {self.member}: {self.operation} {self.key} = {self.value} ({result})"


@dataclass
class Split:
    """A period in which groups of members cannot reach each other."""

    sides: list[list[str]]
    start: float
    end: float = math.inf


@dataclass
class Fault:
    kind: str
    # Whether the fault makes an owner unresponsive, so that replicas may answer reads in its place.
    allows_stale_reads: bool
    # Every write that was acknowledged before this time had reached all of its replicas when the fault began.
    replicated_until: float
    start: float
    # When the cluster had settled again.
    end: float = math.inf
    detail: str = ""
    victims: list[str] = field(default_factory=list)
    # The member that owned each row and price before the fault.
    owners: dict[str, str] = field(default_factory=dict)


@dataclass
class Exit:
    member: str
    # The signal that the driver sent to end the process, or None if the process ended by itself.
    signal: int | None
    status: int
    log: str = ""


@dataclass
class Event:
    """Something that a member reported by itself. CoordinationCommands.swift defines the kinds."""

    member: str
    kind: str
    time: float
    # The number in a message, or the fencing token of the singleton's work.
    value: int


@dataclass
class History:
    calls: list[Call] = field(default_factory=list)
    faults: list[Fault] = field(default_factory=list)
    splits: list[Split] = field(default_factory=list)
    exits: list[Exit] = field(default_factory=list)
    events: list[Event] = field(default_factory=list)
    # Everything that the driver gave up waiting for.
    timeouts: list[str] = field(default_factory=list)
    origin: float = field(default_factory=time.monotonic)

    def now(self) -> float:
        return time.monotonic() - self.origin

    def calls_by_key(self, prefix: str) -> dict[str, list[Call]]:
        calls = defaultdict(list)
        for call in self.calls:
            if call.key.startswith(prefix):
                calls[call.key].append(call)
        return calls

    def visibility_horizon(self, read: Call) -> float:
        """Returns the time before which every acknowledged write must be visible to the read.

        This is normally the start of the read. While an owner is unresponsive, a replica may answer without the latest writes.
        A near cache may not, and neither may a replica that reads its own copy, because these keys have read leases.
        """
        if read.is_near_hit or read.is_replica_hit:
            return read.start
        for fault in self.faults:
            if fault.allows_stale_reads and fault.start <= read.end and read.start <= fault.end:
                return min(read.start, fault.replicated_until)
        return read.start

    def involves_victim(self, change: Call, read: Call) -> bool:
        """Returns whether a fault has hit the writer, the reader or the key's owner at a time when it could hold up the change."""
        for fault in self.faults:
            is_exposed = fault.replicated_until <= change.end and change.start <= fault.end and fault.start <= read.end
            involved = {change.member, read.member, fault.owners.get(read.key)}
            if fault.allows_stale_reads and is_exposed and not involved.isdisjoint(fault.victims):
                return True
        return False

    def was_machine_busy(self, change: Call, read: Call) -> bool:
        """Returns whether a member was slow without an injected fault, so that the change may not have waited for it."""
        for call in self.calls:
            is_stall = call.is_near_hit and call.end - call.start > STALL
            if is_stall and change.start - STALL_MEMORY <= call.end and call.start <= read.end and not self._ran_on_victim(call):
                return True
        return False

    def _ran_on_victim(self, call: Call) -> bool:
        faults = (fault for fault in self.faults if fault.allows_stale_reads and call.member in fault.victims)
        return any(fault.start <= call.end and call.start <= fault.end for fault in faults)

    def save(self, path: Path) -> None:
        path.write_text(json.dumps(dataclasses.asdict(self)))
