"""Shows that each checker rejects a bad history and accepts a similar good one: python3 -m unittest discover Tests/Integration/Chaos"""

import signal
import unittest
from collections.abc import Callable, Iterator

import checkers
from history import Call, Exit, Fault, History, Outcome, Split


def call(start: float, command: str, value: int | None = None, outcome: Outcome = Outcome.OK, audit: int | None = None) -> Call:
    """Returns a call that takes one second."""
    operation, key = command.split()
    return Call("m0", operation, key, value, start, start + 1, outcome, audit=audit)


def near_hit(start: float, key: str, value: int, member: str = "m1", seconds: float = 0.001) -> Call:
    return Call(member, "get", key, value, start, start + seconds, Outcome.OK, is_near_hit=True)


def replica_hit(start: float, key: str, value: int, member: str = "m1") -> Call:
    return Call(member, "get", key, value, start, start + 0.001, Outcome.OK, is_replica_hit=True)


def fault(kind: str, allows_stale_reads: bool, owner: str = "m3") -> Fault:
    """Returns a fault of the member m2."""
    return Fault(kind, allows_stale_reads, replicated_until=5, start=10, end=20, victims=["m2"], owners={"row": owner, "price": owner})


class CheckerTestCase(unittest.TestCase):
    checker: Callable[[History], Iterator[checkers.Violation]]

    def expect(self, kinds: list[str], *calls: Call, **fields: object) -> None:
        history = History(list(calls), **fields)
        self.assertEqual([violation.kind for violation in type(self).checker(history)], kinds)
        self.assertLessEqual(set(kinds), {violation.kind for violation in checkers.check(history)})


class OneGroupTests(CheckerTestCase):
    checker = checkers.check_one_group

    def expect_in_split(self, kinds: list[str], *calls: Call) -> None:
        self.expect(kinds, *calls, splits=[Split([["m0", "m2"], ["m1"]], start=10, end=40)])

    def test_accepts_one_serving_side(self) -> None:
        rejected = Call("m1", "get", "session", None, 20, 21, Outcome.REJECTED)
        self.expect_in_split([], call(20, "get session"), near_hit(20, "session", 1, member="m2"), rejected)

    def test_accepts_rows_on_both_sides(self) -> None:
        self.expect_in_split([], call(20, "get session"), near_hit(20, "row", 1))

    def test_accepts_both_sides_until_the_lease_ends_and_after_the_split(self) -> None:
        self.expect_in_split([], call(20, "get session"), near_hit(12, "session", 1), near_hit(41, "session", 1))

    def test_finds_two_serving_sides(self) -> None:
        self.expect_in_split(["two groups serve"], call(20, "remove session"), near_hit(30, "session", 1))


class SessionTests(CheckerTestCase):
    checker = checkers.check_sessions

    def test_accepts_the_latest_write(self) -> None:
        self.expect([], call(0, "get session"), call(2, "set session", 1), call(4, "get session", 1))
        self.expect([], call(0, "set session", 1), call(2, "remove session"), call(4, "get session"))

    def test_accepts_concurrent_writes_in_either_order(self) -> None:
        for value in (1, 2):
            self.expect([], call(0, "set session", 1), call(0.5, "set session", 2), call(2, "get session", value))

    def test_accepts_a_late_write_with_unknown_outcome(self) -> None:
        self.expect([], call(0, "set session", 1, Outcome.UNKNOWN), call(2, "set session", 2), call(4, "get session", 1))

    def test_finds_a_lost_session(self) -> None:
        self.expect(["session lost"], call(0, "set session", 1), call(2, "get session"))

    def test_finds_a_resurrected_session(self) -> None:
        self.expect(["session resurrected"], call(0, "set session", 1), call(2, "remove session"), call(4, "get session", 1))

    def test_finds_a_rollback(self) -> None:
        self.expect(["session has the wrong value"], call(0, "set session", 1), call(2, "set session", 2), call(4, "get session", 1))

    def test_finds_a_rejected_write_that_took_effect(self) -> None:
        rejected = call(0, "set session", 1, Outcome.REJECTED)
        self.expect(["session has a value that was never written"], rejected, call(2, "get session", 1))

    def test_accepts_a_stale_read_only_while_an_owner_is_unresponsive(self) -> None:
        write, pause = call(8, "set session", 1), fault("pause", allows_stale_reads=True)
        self.expect([], write, call(12, "get session"), faults=[pause])
        self.expect(["session lost"], write, call(21, "get session"), faults=[pause])
        self.expect(["session lost"], write, call(12, "get session"), faults=[fault("join", allows_stale_reads=False)])

    def test_finds_a_replicated_session_lost_during_a_fault(self) -> None:
        pause = fault("pause", allows_stale_reads=True)
        self.expect(["session lost"], call(0, "set session", 1), call(12, "get session"), faults=[pause])

    def test_finds_a_logged_out_session_in_the_near_cache_of_a_victim(self) -> None:
        for key in ("session", "login"):
            changes, faults = (call(0, f"set {key}", 1), call(11, f"remove {key}")), [fault("partition", allows_stale_reads=True)]
            self.expect([], *changes, call(13, f"get {key}", 1), faults=faults)
            self.expect([], *changes, near_hit(11.5, key, 1, "m2"), faults=faults)
            self.expect(["session resurrected"], *changes, near_hit(12.1, key, 1, "m2"), faults=faults)
            self.expect(["session resurrected"], *changes, replica_hit(12.1, key, 1, "m2"), faults=faults)

    def test_finds_a_session_after_the_faster_of_two_logouts(self) -> None:
        slow = Call("m3", "remove", "login", None, 2, 9, Outcome.OK)
        self.expect(["session resurrected"], call(0, "set login", 1), slow, call(3, "remove login"), near_hit(5, "login", 1))


class CounterTests(CheckerTestCase):
    checker = checkers.check_counters

    def test_accepts_an_increment_with_unknown_outcome_zero_or_one_times(self) -> None:
        increments = call(0, "increment counter", 1), call(2, "increment counter", outcome=Outcome.UNKNOWN)
        self.expect([], *increments, call(4, "get counter", 1))
        self.expect([], *increments, call(4, "get counter", 2))
        self.expect(["increment doubled"], *increments, call(4, "get counter", 3))

    def test_finds_concurrent_increments_with_the_same_result(self) -> None:
        self.expect(["increment lost"], call(0, "increment counter", 1), call(0.5, "increment counter", 1))

    def test_finds_a_counter_that_was_reset(self) -> None:
        self.expect(["increment lost"], call(0, "increment counter", 1), call(2, "get counter"))

    def test_finds_a_stale_increment_during_a_fault(self) -> None:
        earlier = call(0, "increment counter", outcome=Outcome.UNKNOWN), call(8, "increment counter", 2)
        pause = fault("pause", allows_stale_reads=True)
        self.expect([], *earlier, call(12, "get counter", 1), faults=[pause])
        self.expect(["increment lost"], *earlier, call(12, "increment counter", 1), faults=[pause])

    def test_finds_an_old_count_in_the_near_cache_during_a_fault(self) -> None:
        increments = call(0, "increment counter", 1), call(11, "increment counter", 2)
        self.expect(["increment lost"], *increments, near_hit(13, "counter", 1, "m2"), faults=[fault("pause", allows_stale_reads=True)])

    def test_finds_a_doubled_increment(self) -> None:
        self.expect(["increment doubled"], call(0, "increment counter", 2))

    def test_finds_a_rejected_increment_that_took_effect(self) -> None:
        self.expect(["increment doubled"], call(0, "increment counter", outcome=Outcome.REJECTED), call(2, "get counter", 1))


class RowTests(CheckerTestCase):
    checker = checkers.check_rows

    def test_finds_an_old_row_right_after_an_invalidation(self) -> None:
        self.expect([], call(0, "invalidate row", 2), near_hit(0.9, "row", 1))
        self.expect(["old row after an invalidation"], call(0, "invalidate row", 2), near_hit(1.001, "row", 1))

    def test_accepts_an_old_row_after_a_queued_invalidation_until_the_audit(self) -> None:
        queued = call(0, "invalidate row", 2)
        queued.is_queued = True
        self.expect([], queued, call(2, "get row", 1), call(4, "get row", 2, audit=0))
        self.expect(["old row after an invalidation"], queued, call(4, "get row", 1, audit=0))

    def test_accepts_an_old_row_only_if_the_fault_hits_the_reader_or_the_owner(self) -> None:
        invalidation, old = call(11, "invalidate row", 2), ["old row after an invalidation"]
        self.expect([], invalidation, near_hit(12.1, "row", 1, "m2"), faults=[fault("pause", True)])
        self.expect([], invalidation, near_hit(12.1, "row", 1), faults=[fault("pause", True, owner="m2")])
        self.expect(old, invalidation, near_hit(12.1, "row", 1), faults=[fault("pause", True)])
        self.expect(old, invalidation, near_hit(12.1, "row", 1, "m2"), faults=[fault("replace", False, owner="m2")])

    def test_accepts_an_old_row_within_near_for_if_a_member_has_stalled(self) -> None:
        invalidation, stall = call(11, "invalidate row", 2), near_hit(11, "price", 1, seconds=0.5)
        self.expect([], invalidation, stall, near_hit(12.1, "row", 1))
        self.expect(["old row after an invalidation"], invalidation, stall, near_hit(13.1, "row", 1))
        stall.member = "m2"
        self.expect(["old row after an invalidation"], invalidation, stall, near_hit(12.1, "row", 1), faults=[fault("pause", True)])

    def test_finds_an_old_row(self) -> None:
        self.expect(["old row after an invalidation"], call(0, "invalidate row", 2), call(2, "get row", 1, audit=0))

    def test_finds_a_missing_row(self) -> None:
        self.expect(["row is missing although the database has it"], call(0, "get row"))


class NearCacheTests(CheckerTestCase):
    checker = checkers.check_near_cache

    def test_accepts_an_old_price_within_near_for_only_on_a_victim(self) -> None:
        writes, faults = (call(0, "set price", 1), call(11, "set price", 2)), [fault("partition", True)]
        self.expect([], *writes, near_hit(12.9, "price", 1, "m2"), faults=faults)
        self.expect(["old price after a write"], *writes, near_hit(12.001, "price", 1), faults=faults)
        self.expect(["old price after a write"], *writes, near_hit(12.001, "price", 1))

    def test_accepts_concurrent_writes_in_either_order(self) -> None:
        self.expect([], call(0, "set price", 1), call(0.5, "set price", 2), call(9, "get price", 1))

    def test_finds_an_old_price_even_during_a_fault(self) -> None:
        calls = call(0, "set price", 1), call(11, "set price", 2), call(13.1, "get price", 1)
        self.expect(["near-cache entry stale for longer than nearFor"], *calls, faults=[fault("partition", True)])


class PageTests(CheckerTestCase):
    checker = checkers.check_pages

    def test_finds_an_old_page_right_after_a_confirmed_invalidation(self) -> None:
        self.expect([], call(0, "invalidate page", 2), call(0.5, "get page", 1), call(2, "get page", 2))
        self.expect(["old page after an invalidation"], call(0, "invalidate page", 2), call(2, "get page", 1))

    def test_finds_an_old_page_even_during_a_fault(self) -> None:
        faults = [fault("kill", allows_stale_reads=True)]
        self.expect(["old page after an invalidation"], call(11, "invalidate page", 2), call(13, "get page", 1), faults=faults)
        self.expect(["old page after an invalidation"], call(8, "invalidate page", 2), call(13, "get page", 1), faults=faults)

    def test_accepts_an_old_page_after_an_unconfirmed_invalidation_until_the_audit(self) -> None:
        invalidations = call(0, "invalidate page", 1), call(2, "invalidate page", 2, Outcome.UNKNOWN)
        self.expect([], *invalidations, call(4, "get page", 1))
        self.expect(["old page after an invalidation"], *invalidations, call(4, "get page", 1, audit=0))

    def test_an_empty_queue_confirms_the_earlier_invalidations_of_its_member(self) -> None:
        queued, later = call(0, "invalidate page", 2, Outcome.UNKNOWN), call(2, "invalidate page-other", 3)
        self.expect([], queued, later, call(2.5, "get page", 1))
        self.expect(["old page after an invalidation"], queued, later, call(4, "get page", 1))
        later.member = "m1"
        self.expect([], queued, later, call(4, "get page", 1))

    def test_finds_invalidations_that_are_queued_without_a_fault(self) -> None:
        confirmed, faults = call(0, "invalidate page", 1), [fault("pause", allows_stale_reads=True)]
        self.expect([], confirmed, *[call(12, "invalidate page", 2, Outcome.UNKNOWN)] * 3, faults=faults)
        self.expect(["invalidations queued without a fault"], confirmed, *[call(6, "invalidate page", 2, Outcome.UNKNOWN)] * 3, faults=faults)

    def test_finds_a_missing_page(self) -> None:
        self.expect(["page is missing although the database has its row"], call(0, "get page"))

    def test_requires_a_confirmed_invalidation(self) -> None:
        self.expect(["no progress"], call(0, "invalidate page", 2, Outcome.UNKNOWN))


class ConvergenceTests(CheckerTestCase):
    checker = checkers.check_convergence

    def test_accepts_a_change_between_audits(self) -> None:
        self.expect([], call(0, "get counter", 1, audit=0), call(2, "get counter", 1, audit=0), call(4, "get counter", 2, audit=1))

    def test_finds_different_values_in_one_audit(self) -> None:
        self.expect(["replicas diverge"], call(0, "get counter", 1, audit=0), call(2, "get counter", 2, audit=0))

    def test_finds_a_failed_read(self) -> None:
        self.expect(["read fails in a settled cluster"], call(0, "get counter", outcome=Outcome.REJECTED, audit=0))


class ProcessTests(CheckerTestCase):
    checker = checkers.check_processes

    def test_accepts_requested_exits(self) -> None:
        self.expect([], exits=[Exit("m0", signal.SIGTERM, 0), Exit("m1", signal.SIGKILL, -signal.SIGKILL)])

    def test_finds_an_exit_that_was_not_requested(self) -> None:
        self.expect(["process crashed"], exits=[Exit("m0", None, 0)])

    def test_finds_a_crash_during_shutdown(self) -> None:
        self.expect(["process crashed"], exits=[Exit("m0", signal.SIGTERM, -signal.SIGILL)])

    def test_finds_hangs(self) -> None:
        self.expect(["call hung"], call(0, "get row", outcome=Outcome.HUNG))
        self.expect(["cluster hung"], timeouts=["waited for m0 to exit"])

    def test_finds_an_unexpected_error(self) -> None:
        self.expect(["unexpected error"], call(0, "get row", outcome=Outcome.ERROR))


class ProgressTests(CheckerTestCase):
    checker = checkers.check_progress

    def others(self) -> list[Call]:
        """Returns one successful call of every kind except `increment`."""
        calls = [call(12, f"{operation} {key}", 1) for operation, key in checkers.WORKLOAD if operation != "increment"]
        for read in calls:
            read.is_near_hit = read.operation == "get"
        return [*calls, replica_hit(12, "row", 1)]

    def test_requires_replica_hits(self) -> None:
        calls = [read for read in self.others() if not read.is_replica_hit]
        self.expect(["no progress"], *calls, call(12, "increment counter", 1), faults=[fault("kill", allows_stale_reads=True)])

    def test_requires_near_cache_hits(self) -> None:
        calls = [*self.others(), call(12, "increment counter", 1)]
        for read in calls:
            read.is_near_hit = read.is_near_hit and read.key != "login"
        self.expect(["no progress"], *calls, faults=[fault("kill", allows_stale_reads=True)])

    def test_requires_every_kind_of_call_after_the_first_fault(self) -> None:
        faults = [fault("kill", allows_stale_reads=True)]
        self.expect([], *self.others(), call(12, "increment counter", 1), faults=faults)
        self.expect(["no progress"], *self.others(), call(0, "increment counter", 1), faults=faults)
        self.expect(["no progress"], *self.others(), call(12, "increment counter", outcome=Outcome.REJECTED), faults=faults)

    def test_finds_that_hardly_any_call_succeeds(self) -> None:
        calls, faults = [*self.others(), call(12, "increment counter", 1)], [fault("kill", allows_stale_reads=True)]
        rejected = call(12, "get session", outcome=Outcome.REJECTED)
        self.expect([], *calls, *[rejected] * 3, faults=faults)
        self.expect(["no progress"], *calls, *[rejected] * 4, faults=faults)
        self.expect(["no progress"], *calls, *[rejected] * 4, *[call(22, "get session", 1, audit=0)] * 10, faults=faults)

    def test_requires_a_fault(self) -> None:
        self.expect(["no fault ran"], *self.others(), call(12, "increment counter", 1))
