"""The list of all scenarios."""

from collections.abc import Callable
from dataclasses import dataclass
from functools import partial

import deploys
import failures
import side_effects
from cluster import Cluster
from faults import block_pool, kill, overload_pool, pause, throttle, unplug
from idle import idle
from limits import CRASH, LASTING, MINORITY, PLANNED, SILENCE, Limits
from network import Namespaces, Network
from throughput import throughput


@dataclass(frozen=True)
class Scenario:
    description: str
    play: Callable[[Cluster], None]
    # The limits for the mixed load, if the scenario runs it.
    limits: Limits | None = None
    network: type[Network] = Network


SCENARIOS = {
    "steady": Scenario("3 instances, no fault", partial(deploys.deploy, size=3), PLANNED),
    "replace-1": Scenario("the only instance is replaced, with overlap", partial(deploys.deploy, size=1, added=1, stopped=1), PLANNED),
    "blue-green": Scenario(
        "3 new instances, then the 3 old ones stop at once", partial(deploys.deploy, size=3, added=3, stopped=3), PLANNED
    ),
    "scale-6-2": Scenario("4 of 6 stop at once", partial(deploys.deploy, size=6, stopped=4), PLANNED),
    "rolling": Scenario("rolling deploy of 3 with 200,000 small keys", deploys.rolling, PLANNED),
    "join-40": Scenario("one instance joins 40", partial(deploys.deploy, size=40, added=1, seconds=15), PLANNED),
    "dead-address": Scenario("2 instances start while discovery lists a silent address for 5 s", deploys.start_with_dead_address, PLANNED),
    "dead-address-join": Scenario("1 joins 2 while discovery lists a silent address", deploys.join_with_dead_address, PLANNED),
    "freeze": Scenario("all 3 are frozen for 20 s; measured from the thaw", failures.freeze, CRASH),
    "2-kill-low": Scenario("the lower ID of 2 is killed", partial(failures.lose, size=2, ranks=[0], loss=kill), CRASH),
    "2-kill-high": Scenario("the higher ID of 2 is killed", partial(failures.lose, size=2, ranks=[1], loss=kill), CRASH),
    "2-kill-low-new": Scenario(
        "as 2-kill-low, with a replacement", partial(failures.lose, size=2, ranks=[0], loss=kill, replace_at="new address"), CRASH
    ),
    "2-kill-high-new": Scenario(
        "as 2-kill-high, with a replacement", partial(failures.lose, size=2, ranks=[1], loss=kill, replace_at="new address"), CRASH
    ),
    "2-vanish-low": Scenario(
        "the lower ID of 2 is paused for good, and unlisted",
        partial(failures.lose, size=2, ranks=[0], loss=pause, seconds=75, unlist=True),
        MINORITY,
    ),
    "2-vanish-high": Scenario("the higher ID of 2 is paused for good", partial(failures.lose, size=2, ranks=[1], loss=pause), SILENCE),
    "2-vanish-low-new": Scenario(
        "the lower ID of 2 drops off the network, with a replacement",
        partial(failures.lose, size=2, ranks=[0], loss=unplug, seconds=75, replace_at="new address"),
        MINORITY,
        Namespaces,
    ),
    "2-vanish-high-new": Scenario(
        "the higher ID of 2 drops off the network, with a replacement",
        partial(failures.lose, size=2, ranks=[1], loss=unplug, replace_at="new address"),
        SILENCE,
        Namespaces,
    ),
    "3-kill": Scenario("1 of 3 is killed", partial(failures.lose, size=3, ranks=[0], loss=kill), CRASH),
    "3-vanish": Scenario("1 of 3 drops off the network", partial(failures.lose, size=3, ranks=[0], loss=unplug), SILENCE, Namespaces),
    "3-kill-2": Scenario(
        "2 of 3 are killed together, and unlisted",
        partial(failures.lose, size=3, ranks=[1, 2], loss=kill, seconds=75, unlist=True),
        MINORITY,
    ),
    "3-kill-2-new": Scenario(
        "as 3-kill-2, with replacements after 10 s",
        partial(failures.lose, size=3, ranks=[1, 2], loss=kill, seconds=75, replace_at="new address", replace_after=10),
        MINORITY,
    ),
    "3-kill-2-restart": Scenario(
        "as 3-kill-2, and both restart at their addresses after 10 s",
        partial(failures.lose, size=3, ranks=[1, 2], loss=kill, seconds=45, replace_at="same address", replace_after=10),
        LASTING,
    ),
    "3-vanish-2-new": Scenario(
        "2 of 3 drop off the network, with replacements",
        partial(failures.lose, size=3, ranks=[1, 2], loss=unplug, seconds=75, replace_at="new address"),
        MINORITY,
        Namespaces,
    ),
    "4-kill-2": Scenario(
        "2 of 4, including the lowest ID, are killed together, and unlisted",
        partial(failures.lose, size=4, ranks=[0, 1], loss=kill, seconds=75, unlist=True),
        MINORITY,
    ),
    "gray-100": Scenario("1 of 4 is paused for 90 of every 100 ms", partial(failures.throttled, period=0.1), LASTING),
    "gray-1000": Scenario("1 of 4 is paused for 900 of every 1,000 ms", partial(failures.throttled, period=1), LASTING),
    "pool-busy": Scenario(
        "1 of 4 has 400 ms of work queued in its cooperative pool for 30 s", partial(failures.sick_pool, sickness=overload_pool), LASTING
    ),
    "pool-blocked": Scenario("1 of 4 has its cooperative pool blocked for 30 s", partial(failures.sick_pool, sickness=block_pool), LASTING),
    "pool-blocked-join": Scenario("as pool-blocked, and a fifth instance starts", failures.join_during_blocked_pool, LASTING),
    "crash-loop": Scenario("1 of 4 is killed every 3 s and restarts after 1 s", failures.crash_loop, LASTING),
    "link": Scenario("2 of 4 cannot reach each other", failures.broken_link, LASTING, Namespaces),
    "link-leave": Scenario("as link, and another instance stops gracefully", partial(failures.broken_link, stopped=1), LASTING, Namespaces),
    "idle-1": Scenario("cost per peer in an idle cluster of 1", partial(idle, size=1)),
    "idle-3": Scenario("cost per peer in an idle cluster of 3", partial(idle, size=3)),
    "idle-16": Scenario("cost per peer in an idle cluster of 16", partial(idle, size=16)),
    "idle-40": Scenario("cost per peer in an idle cluster of 40", partial(idle, size=40)),
    "slow-loader": Scenario("a loader takes 3 s on all 4", side_effects.slow_loader, PLANNED),
    "all-overloaded": Scenario("as pool-busy on all 4; measured after the overload", side_effects.all_overloaded, PLANNED),
    "hot-key": Scenario("1,000 callers per instance read one key of a blocked owner", side_effects.hot_key, LASTING),
    "flapping": Scenario("1 of 4 alternates between blocked and healthy", side_effects.flapping, LASTING),
    "paused-reader": Scenario("1 of 4 is paused while keys in its near cache are changed", side_effects.paused_reader, LASTING),
    "return-paused": Scenario("keys are invalidated while 1 of 4 is briefly paused", side_effects.return_after_pause, LASTING),
    "return-blocked": Scenario("keys are invalidated while 1 of 4 has given up its keys", side_effects.return_after_handoff, LASTING),
    "throughput-blocked": Scenario("closed-loop reads with the fault of pool-blocked", partial(throughput, sickness=block_pool)),
    "throughput-busy": Scenario("closed-loop reads with the fault of pool-busy", partial(throughput, sickness=overload_pool)),
    "throughput-gray": Scenario("closed-loop reads with the fault of gray-1000", partial(throughput, sickness=throttle)),
}
