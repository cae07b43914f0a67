"""Checks a history against the guarantees in failures.md. Each checker yields the violations that it finds."""

import math
from collections import defaultdict
from collections.abc import Iterator
from typing import NamedTuple

from history import Call, History, Outcome

# The operations that a run must exercise, each with the prefix of its keys.
WORKLOAD = (
    ("get", "session"),
    ("set", "session"),
    ("remove", "session"),
    ("get", "login"),
    ("set", "login"),
    ("remove", "login"),
    ("get", "counter"),
    ("increment", "counter"),
    ("get", "row"),
    ("invalidate", "row"),
    ("get", "price"),
    ("set", "price"),
    ("get", "page"),
    ("take", "limit"),
    ("claim", "claim"),
    ("publish", "feed"),
)
# The checks of these keys would prove little if their reads did not use the near cache.
NEAR_CACHED = ("login", "row", "price")
# The default `nearFor`, in seconds.
NEAR_FOR = 1
# The keys whose values have no other source, so that only the group that serves can answer for them.
CACHE_ONLY = ("session", "login", "counter", "claim")
# An ownership lease outlasts a split by at most this many seconds.
LEASE = 6
# A fault affects one member in five, so most calls succeed. The limit is much lower to allow for timeouts on a busy machine.
MIN_SUCCESS_RATE = 0.25
# A busy machine can make a member slow at any time, so a few invalidations may be queued without an injected fault.
TOLERATED_QUEUED_CALLS = 2


class Violation(NamedTuple):
    kind: str
    evidence: list[Call | str]


def acknowledged(calls: list[Call], *operations: str) -> list[Call]:
    return [call for call in calls if call.operation in operations and call.outcome == Outcome.OK]


def possibly_applied(calls: list[Call], *operations: str) -> list[Call]:
    return [call for call in calls if call.operation in operations and call.outcome != Outcome.REJECTED]


def check_sessions(history: History) -> Iterator[Violation]:
    """A read returns the latest acknowledged write, a concurrent write, or a write whose outcome is unknown."""
    for calls in (history.calls_by_key("session") | history.calls_by_key("login")).values():
        writes = possibly_applied(calls, "set", "remove")
        for read in acknowledged(calls, "get"):
            horizon = history.visibility_horizon(read)
            visible = [write for write in writes if write.outcome == Outcome.OK and write.end < horizon]
            latest = max(visible, key=lambda write: write.start, default=None)
            allowed = {
                write.value
                for write in writes
                if write.start < read.end and (latest is None or write.outcome != Outcome.OK or write.end >= latest.start)
            }
            if read.value in allowed or (latest is None and read.value is None):
                continue
            if latest is None:
                yield Violation("session has a value that was never written", [read])
            elif read.value is None:
                yield Violation("session lost", [latest, read])
            elif latest.operation == "remove":
                yield Violation("session resurrected", [latest, read])
            else:
                yield Violation("session has the wrong value", [latest, read])


def check_counters(history: History) -> Iterator[Violation]:
    """A counter includes every acknowledged increment, and no increment more than once."""
    for calls in history.calls_by_key("counter").values():
        increments = acknowledged(calls, "increment")
        attempts = possibly_applied(calls, "increment")

        by_result: dict[int | None, Call] = {}
        for increment in increments:
            first = by_result.setdefault(increment.value, increment)
            if first is not increment:
                yield Violation("increment lost", [first, increment])

        for call in acknowledged(calls, "get", "increment"):
            # Only reads may be answered by a replica. An increment also adds one to the value that it finds.
            horizon, added = (call.start, 1) if call.operation == "increment" else (history.visibility_horizon(call), 0)
            count = call.value or 0
            visible = [increment for increment in increments if increment.end < horizon]
            highest = max(visible, key=lambda increment: increment.value, default=None)
            if highest and count < highest.value + added:
                yield Violation("increment lost", [highest, call])
            limit = sum(attempt.start < call.end for attempt in attempts)
            if count > limit:
                yield Violation("increment doubled", [f"at most {limit} increments can have been applied", call])


def check_one_group(history: History) -> Iterator[Violation]:
    """Only one side of a split reads or changes cache-only values. Another side would accept ended sessions, and lose its writes."""
    answered = [call for call in history.calls if call.outcome == Outcome.OK and call.key.startswith(CACHE_ONLY)]
    for split in history.splits:
        calls = [call for call in answered if split.start + LEASE < call.start and call.end < split.end]
        by_side = [[call for call in calls if call.member in side] for side in split.sides]
        examples = [side[0] for side in by_side if side]
        if len(examples) > 1:
            yield Violation("two groups serve", [*examples])


def must_see(read: Call, change: Call, history: History) -> bool:
    """When a change returns without being queued, no healthy member reads the old value, unless the key's owner is sick."""
    if change.is_queued or read.start <= change.end or history.involves_victim(change, read):
        return False
    return change.end + NEAR_FOR < read.start or not history.was_machine_busy(change, read)


def check_rows(history: History) -> Iterator[Violation]:
    """No healthy member returns a row that is older than an invalidation. Once the cluster has settled, no member does."""
    for calls in history.calls_by_key("row").values():
        invalidations = acknowledged(calls, "invalidate")
        for read in acknowledged(calls, "get"):
            if read.value is None:
                yield Violation("row is missing although the database has it", [read])
                continue
            missed = [call for call in invalidations if call.end < read.start and call.value > read.value]
            binding = [call for call in missed if read.audit is not None or must_see(read, call, history)]
            if binding:
                yield Violation("old row after an invalidation", [binding[-1], read])


def check_near_cache(history: History) -> Iterator[Violation]:
    """No healthy member returns an overwritten price. Prices have no replicas, so no fault excuses one for longer than `nearFor`."""
    for calls in history.calls_by_key("price").values():
        writes = acknowledged(calls, "set")
        by_value = {write.value: write for write in writes}
        for read in acknowledged(calls, "get"):
            # A write whose outcome is unknown may have taken effect at any time, so its value is not checked.
            if source := by_value.get(read.value):
                missed = [write for write in writes if source.end < write.start and write.end < read.start]
                if overdue := [write for write in missed if write.end + NEAR_FOR < read.start]:
                    yield Violation("near-cache entry stale for longer than nearFor", [source, overdue[0], read])
                elif binding := [write for write in missed if must_see(read, write, history)]:
                    yield Violation("old price after a write", [source, binding[0], read])


def confirmation_time(invalidation: Call, attempts: list[Call]) -> float:
    """A page's invalidation succeeds only if its member's retry queue is empty afterwards, which confirms the member's earlier ones too."""
    if invalidation.outcome == Outcome.OK:
        return invalidation.end
    later = [call for call in acknowledged(attempts, "invalidate") if call.member == invalidation.member and call.start > invalidation.end]
    return min((call.end for call in later), default=math.inf)


def check_pages(history: History) -> Iterator[Violation]:
    """No page is older than a confirmed invalidation of its row. In a settled cluster, this also holds for unconfirmed invalidations."""
    pages = history.calls_by_key("page").values()
    attempts = [call for calls in pages for call in possibly_applied(calls, "invalidate")]
    for calls in pages:
        invalidations = [(call, confirmation_time(call, attempts)) for call in possibly_applied(calls, "invalidate")]
        for read in acknowledged(calls, "get"):
            required = [call for call, confirmed in invalidations if (confirmed if read.audit is None else call.end) < read.start]
            if read.value is None:
                yield Violation("page is missing although the database has its row", [read])
            elif missed := [call for call in required if call.value > read.value]:
                yield Violation("old page after an invalidation", [missed[-1], read])
    if attempts and not acknowledged(attempts, "invalidate"):
        yield Violation("no progress", [f"invalidate page: none of {len(attempts)} calls was confirmed"])
    quiet = [call for call in attempts if any(fault.replicated_until <= call.start and call.end < fault.start for fault in history.faults)]
    queued = [call for call in quiet if call.outcome == Outcome.UNKNOWN]
    if len(queued) > max(TOLERATED_QUEUED_CALLS, len(quiet) / 2):
        yield Violation("invalidations queued without a fault", list(queued))


def check_convergence(history: History) -> Iterator[Violation]:
    """All reads of a key in one audit succeed and return the same value, whichever member or replica answers them."""
    audits = defaultdict(list)
    for call in history.calls:
        if call.audit is not None:
            audits[call.audit, call.key].append(call)
    for reads in audits.values():
        if failed := [read for read in reads if read.outcome != Outcome.OK]:
            yield Violation("read fails in a settled cluster", [failed[0]])
        elif len({read.value for read in reads}) > 1:
            yield Violation("replicas diverge", list(reads))


def check_processes(history: History) -> Iterator[Violation]:
    """No process crashes or hangs, and calls fail only with the errors that faults can cause."""
    for ended in history.exits:
        if ended.signal is None or ended.status not in (0, -ended.signal):
            yield Violation("process crashed", [f"{ended.member} exited with status {ended.status}", ended.log])
    for timeout in history.timeouts:
        yield Violation("cluster hung", [timeout])
    for call in history.calls:
        if call.outcome == Outcome.HUNG:
            yield Violation("call hung", [call])
        elif call.outcome == Outcome.ERROR:
            yield Violation("unexpected error", [call])


def check_progress(history: History) -> Iterator[Violation]:
    """A fault was injected, and enough calls of every kind succeeded after it began. Otherwise a cluster that rejects all calls would pass."""
    if not history.faults:
        yield Violation("no fault ran", ["the run ended before the first fault"])
        return
    first_fault = min(fault.start for fault in history.faults)
    calls = [call for call in history.calls if call.start >= first_fault and call.audit is None]
    for operation, prefix in WORKLOAD:
        attempts = [call for call in calls if call.operation == operation and call.key.startswith(prefix)]
        successes = len(acknowledged(attempts, operation))
        if successes == 0 or successes < MIN_SUCCESS_RATE * len(attempts):
            yield Violation("no progress", [f"{operation} {prefix}: {successes} of {len(attempts)} calls succeeded"])
    for prefix in NEAR_CACHED:
        if not any(call.is_near_hit and call.key.startswith(prefix) for call in calls):
            yield Violation("no progress", [f"get {prefix}: no read was a near-cache hit"])
    if not any(call.is_replica_hit for call in calls):
        yield Violation("no progress", ["get: no replica has read its own copy"])


def check(history: History) -> list[Violation]:
    checkers = (
        check_sessions,
        check_counters,
        check_one_group,
        check_rows,
        check_pages,
        check_near_cache,
        check_convergence,
        check_processes,
        check_progress,
    )
    return [violation for checker in checkers for violation in checker(history)]
