"""Scenarios that check that avoiding sick peers does no harm of its own."""

import time

import faults
import items
from cluster import Cluster
from instance import Instance, ScenarioError
from limits import LONGEST_READ_SECONDS, READER_DELAY_SECONDS, UNDELAYED_CHANGE_SECONDS
from ownership import OwnershipWatch

SIZE = 4
KEYS = range(100)
FAST_QUERY_SECONDS = 0.005
SAMPLE_SECONDS = 0.25
NEAR_FOR_SECONDS = 1
RETRY_TIMEOUT_SECONDS = 10
OWNERSHIP_TIMEOUT_SECONDS = 60


def boot_with_metrics(cluster: Cluster) -> list[Instance]:
    cluster.program_options.append("--admin")
    return cluster.boot(SIZE)


def sick_peers(instances: list[Instance]) -> float:
    return max(instance.metric("peercache_sick_peers") for instance in instances)


def fallback_loads(instances: list[Instance]) -> float:
    return sum(instance.metric("peercache_fallback_loads_total") for instance in instances)


def slow_loader(cluster: Cluster) -> None:
    query_seconds = 3
    rounds = 5
    instances = boot_with_metrics(cluster)
    ownership = OwnershipWatch(instances[0])
    items.set_database(cluster, version=1, query_seconds=query_seconds)
    fallback_loads_before = fallback_loads(instances)

    sick_samples = []
    for number in range(rounds):
        items.start_reading(instances, [number * len(KEYS) + key for key in KEYS], callers_per_key=2)
        end = time.monotonic() + query_seconds
        while time.monotonic() < end:
            sick_samples.append(sick_peers(instances))
            cluster.sleep(SAMPLE_SECONDS)
        items.finish_reading(instances)

    loads = items.loads_by_key(instances)
    cluster.report.note(f"{loads.total()} slow loads of {len(loads)} keys")
    cluster.report.expect_at_most("loads_per_key", max(loads.values()), 1)
    cluster.report.expect_at_most("fallback_loads", fallback_loads(instances) - fallback_loads_before, 0)
    cluster.report.expect_at_most("sick_peers", max(sick_samples), 0)
    cluster.report.expect_at_most("ownership_moves", ownership.moves(), 0)


def all_overloaded(cluster: Cluster) -> None:
    overload_seconds = 30
    recovery_seconds = 5
    instances = boot_with_metrics(cluster)
    ownership = OwnershipWatch(instances[0])
    for instance in instances:
        faults.start_overloading_pool(instance, overload_seconds)
    cluster.wait(overload_seconds + recovery_seconds)

    # Even uncached calls are slow during the overload, so only the calls after it are judged.
    cluster.begin_measurement()
    cluster.wait(seconds=10)
    cluster.report.expect_at_most("ownership_moves", ownership.moves(), 0)
    cluster.report.expect_at_most("sick_peers", sick_peers(instances), 0)


def hot_key(cluster: Cluster) -> None:
    # A local load stores nothing, so the query must last until all callers have arrived.
    query_seconds = 1
    blocked_seconds = 10
    owner, *others = cluster.boot(SIZE)
    items.set_database(cluster, version=1, query_seconds=query_seconds)
    key = int(owner.ask("owned"))
    cluster.exclude(owner)
    faults.start_blocking_pool(owner, blocked_seconds)
    owner.wait_until_done("hog")
    items.read(others, [key], callers_per_key=1000)
    # Also count the loads that the owner starts when it recovers.
    cluster.wait(blocked_seconds + query_seconds)

    loads = [items.loads_by_key([instance])[key] for instance in cluster.instances]
    longest = max(read.seconds for read in items.recorded_reads(others))
    cluster.report.note(f"{sum(loads)} loads of the hot key, whose longest read took {longest:.2f} s")
    cluster.report.expect_at_most("loads_per_instance", max(loads), 1)
    cluster.report.expect_at_most("longest_hot_read", longest, query_seconds + LONGEST_READ_SECONDS)


def flapping(cluster: Cluster) -> None:
    # At first, each phase is long enough to move ownership. Only the backoff can make it settle.
    sick_seconds = 6
    healthy_seconds = 16
    cycles = 5
    settled_cycles = 2
    victim, observer, *_ = cluster.boot(SIZE)
    ownership = OwnershipWatch(observer)
    cluster.exclude(victim)

    moves = []
    for _cycle in range(cycles):
        start = time.monotonic()
        faults.block_pool(cluster, victim, sick_seconds)
        cluster.wait(healthy_seconds)
        moves.append(ownership.moves(since=start))

    cluster.report.note(f"ownership moves per cycle {moves}")
    cluster.report.expect(sum(moves) > 0, "the sick instance never gave up its keys")
    cluster.report.expect_at_most("late_ownership_moves", sum(moves[-settled_cycles:]), 0)


def paused_reader(cluster: Cluster) -> None:
    """The victim has keys in its near cache, but owns none of them. The ordinary changes come second, when it is known to be slow."""
    changes_per_key = 3
    reader, writer, *_ = cluster.boot(SIZE)
    cluster.exclude(reader)
    keys = [int(key) for key in reader.ask("warm").split()] * changes_per_key
    reader.pause()
    leased = [float(seconds) for seconds in writer.ask("change", "leased", *keys).split()]
    ordinary = [float(seconds) for seconds in writer.ask("change", "ordinary", *keys).split()]
    reader.resume()
    cluster.wait(seconds=5)

    delayed = sum(seconds > UNDELAYED_CHANGE_SECONDS for seconds in leased)
    cluster.report.note(f"{delayed} of {len(leased)} leased changes delayed, the longest took {max(leased):.2f} s")
    cluster.report.note(f"the longest of {len(ordinary)} ordinary changes took {max(ordinary):.3f} s")
    cluster.report.expect(delayed > 0, "no change waited, so the reader had no read lease")
    cluster.report.expect_at_most("delayed_leased_changes", delayed, 1)
    cluster.report.expect_at_most("longest_leased_change", max(leased), READER_DELAY_SECONDS)
    cluster.report.expect_at_most("longest_ordinary_change", max(ordinary), UNDELAYED_CHANGE_SECONDS)


def return_after_pause(cluster: Cluster) -> None:
    """The pause is long enough for the victim to be avoided, but too short for it to lose its keys."""
    victim, writer = boot_with_cached_items(cluster)
    victim.pause()
    cluster.sleep(seconds=0.5)
    update_items(cluster, writer)
    cluster.sleep(seconds=0.5)
    victim.resume()
    check_freshness(cluster, writer, OwnershipWatch(writer))


def return_after_handoff(cluster: Cluster) -> None:
    """The items change after the victim has given up its keys."""
    blocked_seconds = 10
    victim, writer = boot_with_cached_items(cluster)
    ownership = OwnershipWatch(writer)
    faults.start_blocking_pool(victim, blocked_seconds)
    has_moved = cluster.wait(blocked_seconds, until=lambda: ownership.owner_count() < SIZE)
    cluster.report.expect(has_moved, "the sick instance never gave up its keys")
    update_items(cluster, writer)
    check_freshness(cluster, writer, ownership)


def boot_with_cached_items(cluster: Cluster) -> tuple[Instance, Instance]:
    """Returns the victim and a healthy instance."""
    victim, writer, *_ = cluster.boot(SIZE)
    items.set_database(cluster, version=1, query_seconds=FAST_QUERY_SECONDS)
    # Repeated reads also fill the near caches.
    for _round in range(3):
        items.read(cluster.instances, KEYS)
    cluster.exclude(victim)
    return victim, writer


def update_items(cluster: Cluster, writer: Instance) -> None:
    items.set_database(cluster, version=2, query_seconds=FAST_QUERY_SECONDS)
    writer.perform("invalidate", *KEYS)


def check_freshness(cluster: Cluster, writer: Instance, ownership: OwnershipWatch) -> None:
    """An old value may be read until the queued invalidations have been delivered, and from a near cache for `nearFor` after that."""
    start = time.monotonic()
    if not cluster.wait(RETRY_TIMEOUT_SECONDS, until=lambda: writer.ask("queued") == "0"):
        raise ScenarioError("the queued invalidations were not delivered")
    window_end = time.monotonic() + NEAR_FOR_SECONDS

    # Keep reading on all instances until the victim has owned keys for a while.
    owner_seconds = 5
    end = window_end + owner_seconds
    while time.monotonic() < end:
        if time.monotonic() > start + OWNERSHIP_TIMEOUT_SECONDS:
            raise ScenarioError("the recovered instance did not get its keys back")
        items.read(cluster.instances, KEYS)
        cluster.sleep(SAMPLE_SECONDS)
        if ownership.owner_count() < SIZE:
            end = time.monotonic() + owner_seconds

    reads = [read for read in items.recorded_reads(cluster.instances) if read.began_at > window_end]
    stale = sum(read.version == 1 for read in reads)
    cluster.report.note(f"{stale} of {len(reads)} reads stale after a window of {window_end - start:.1f} s")
    cluster.report.expect(bool(reads), "no reads after the window")
    cluster.report.expect_at_most("stale_reads", stale, 0)
