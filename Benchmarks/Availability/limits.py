"""What each kind of fault may do to the healthy instances. In every scenario, only session calls may fail and no session may be lost."""

import math
from dataclasses import dataclass

LONGEST_READ_SECONDS = 0.5
# A second is degraded if a call that began in it failed or took longer than this.
SLOW_CALL_SECONDS = 0.25
# A sick reader may delay one change of a session by this much.
READER_DELAY_SECONDS = 0.5
# A change that takes longer than this has waited for a reader.
UNDELAYED_CHANGE_SECONDS = 0.1


@dataclass(frozen=True)
class Limits:
    name: str
    fallback_degraded_seconds: int
    session_degraded_seconds: int
    # How long a new instance may take to become ready.
    ready_seconds: int
    session_failure_percent: float = math.inf


PLANNED = Limits("planned", fallback_degraded_seconds=2, session_degraded_seconds=2, ready_seconds=10, session_failure_percent=0)
CRASH = Limits("crash", fallback_degraded_seconds=2, session_degraded_seconds=3, ready_seconds=10, session_failure_percent=1)
# Session writes wait for the failure detector.
SILENCE = Limits("silence", fallback_degraded_seconds=2, session_degraded_seconds=10, ready_seconds=15)
# Sessions also wait until discovery lets the survivors resume.
MINORITY = Limits("minority", fallback_degraded_seconds=2, session_degraded_seconds=60, ready_seconds=60)
# An instance or a link stays sick, or a restart is slow.
LASTING = Limits("lasting", fallback_degraded_seconds=5, session_degraded_seconds=15, ready_seconds=15)

IDLE_PER_PEER = {"cpu_percent": 1, "wakeups_per_s": 100, "kB_per_s": 10, "rss_MiB": 100}
