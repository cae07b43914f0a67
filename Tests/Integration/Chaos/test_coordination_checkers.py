"""Shows that each checker of coordination_checkers.py rejects a bad history and accepts a similar good one."""

import unittest

from coordination_checkers import (
    ALLOWED,
    ALLOWED_LOCALLY,
    DENIED,
    LIMIT,
    check_coordination,
)
from history import Call, Event, Fault, History, Outcome

KILL = Fault("kill", allows_stale_reads=True, replicated_until=0, start=10, end=20)
PAUSE = Fault("pause", allows_stale_reads=True, replicated_until=0, start=10, end=20)
DEPLOY = Fault("replace", allows_stale_reads=False, replicated_until=0, start=10, end=20)


def call(start: float, command: str, value: int | None, outcome: Outcome = Outcome.OK, member: str = "m0") -> Call:
    """Returns a call that takes one second."""
    operation, key = command.split()
    return Call(member, operation, key, value, start, start + 1, outcome)


class CoordinationTestCase(unittest.TestCase):
    def expect(self, kinds: list[str], *records: Call | Event | Fault) -> None:
        history = History(
            calls=[record for record in records if isinstance(record, Call)],
            faults=[record for record in records if isinstance(record, Fault)],
            events=[record for record in records if isinstance(record, Event)],
        )
        self.assertEqual([violation.kind for violation in check_coordination(history)], kinds)


class RateLimitTests(CoordinationTestCase):
    def takes(self, count: int, answer: int = ALLOWED, start: float = 12) -> list[Call]:
        return [call(start, "take limit", answer)] * count

    def test_requires_exactly_the_limit_during_a_deploy(self) -> None:
        self.expect([], DEPLOY, *self.takes(LIMIT), *self.takes(1, DENIED))
        self.expect(["rate limit exceeded"], DEPLOY, *self.takes(LIMIT + 1))
        self.expect(["request denied below the limit"], DEPLOY, *self.takes(LIMIT - 1), *self.takes(1, DENIED))

    def test_later_requests_do_not_justify_a_denial(self) -> None:
        self.expect(["request denied below the limit"], *self.takes(1, DENIED, start=0), *self.takes(LIMIT))

    def test_a_crash_may_lose_the_count_once(self) -> None:
        self.expect([], KILL, *self.takes(2 * LIMIT))
        self.expect(["rate limit exceeded"], KILL, *self.takes(2 * LIMIT + 1))
        self.expect(["rate limit exceeded"], KILL, *self.takes(LIMIT + 1, start=30))

    def test_requires_owners_to_count_during_a_deploy(self) -> None:
        self.expect([], DEPLOY, *self.takes(LIMIT), *self.takes(1, ALLOWED_LOCALLY))
        self.expect(["rate limit counted locally"], DEPLOY, *self.takes(LIMIT, ALLOWED_LOCALLY))

    def test_local_counts_are_limited(self) -> None:
        self.expect([], PAUSE, *self.takes(2 * LIMIT, ALLOWED_LOCALLY))
        self.expect(["rate limit exceeded locally"], PAUSE, *self.takes(2 * LIMIT + 1, ALLOWED_LOCALLY))


class ClaimTests(CoordinationTestCase):
    def test_finds_a_second_grant(self) -> None:
        self.expect([], call(0, "claim claim-1", 1), call(2, "claim claim-1", 0), call(2, "claim claim-2", 1))
        self.expect(["claim granted twice"], KILL, call(0, "claim claim-1", 1), call(12, "claim claim-1", 1))

    def test_a_refusal_needs_an_earlier_rival(self) -> None:
        self.expect([], call(0, "claim claim", None, Outcome.UNKNOWN), call(2, "claim claim", 0))
        self.expect(["free claim refused"], call(0, "claim claim", None, Outcome.REJECTED), call(2, "claim claim", 0))
        self.expect(["free claim refused"], call(0, "claim claim", 0), call(2, "claim claim", 1))


class SingletonTests(CoordinationTestCase):
    def test_requires_one_holder_at_a_time_with_increasing_tokens(self) -> None:
        first = Event("m0", "work", 1, 5)
        self.expect([], first, Event("m0", "work", 2, 5), Event("m1", "work", 3, 6))
        self.expect(["singleton has two holders"], first, Event("m1", "work", 2, 6), Event("m0", "work", 3, 5))
        for token in (4, 5):
            self.expect(["singleton has two holders"], first, Event("m1", "work", 2, token))

    def test_only_a_pause_excuses_late_cancellation(self) -> None:
        successor = Event("m1", "work", 11, 6)
        self.expect([], PAUSE, successor, Event("m0", "work-without-lease", 12, 5))
        self.expect(["singleton has two holders"], PAUSE, successor, Event("m0", "work", 12, 5))
        self.expect(["singleton was cancelled too late"], KILL, successor, Event("m0", "work-without-lease", 12, 5))

    def test_finds_that_the_work_has_stopped(self) -> None:
        self.expect([], Event("m0", "work", 50, 5), call(100, "get row", 1))
        self.expect(["singleton does not run"], Event("m0", "work", 1, 5), call(100, "get row", 1))


class ChannelTests(CoordinationTestCase):
    def expect_for(self, kinds: list[str], *events: tuple[str, float, int], second_start: float = 4, audit: int | None = 0) -> None:
        """m0 publishes 1 and 2, m1 receives `events`, and m1 is audited at the time 10."""
        calls = [call(2, "publish feed-1", 1), call(second_start, "publish feed-2", 2), Call("m1", "get", "row", 1, 9, 10, audit=audit)]
        self.expect(kinds, *calls, Event("m1", "subscribed", 1, 0), *(Event("m1", *event) for event in events))

    def test_requires_the_senders_order_unless_the_calls_overlap(self) -> None:
        self.expect_for([], ("message", 6, 1), ("message", 7, 2))
        self.expect_for([], ("message", 6, 2), ("message", 7, 1), second_start=2.5)
        self.expect_for(["messages out of order"], ("message", 6, 2), ("message", 7, 1))

    def test_finds_duplicated_and_invented_messages(self) -> None:
        self.expect_for(["message delivered twice"], ("message", 6, 1), ("message", 7, 2), ("message", 8, 2))
        self.expect_for(["message was never published"], ("message", 6, 1), ("message", 7, 2), ("message", 8, 3))

    def test_a_loss_must_be_reported_between_the_publication_and_the_audit(self) -> None:
        self.expect_for([], ("message", 3, 1), ("missed", 6, 0))
        self.expect_for([], ("message", 3, 1), audit=None)
        self.expect_for(["message lost without notice"], ("message", 3, 1))
        for time in (3.5, 11):
            self.expect_for(["message lost without notice"], ("message", 3, 1), ("missed", time, 0))

    def test_requires_some_delivery(self) -> None:
        self.expect_for(["no progress"], ("missed", 6, 0))
