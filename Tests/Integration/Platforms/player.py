"""Plays scenarios, and keeps the containers' logs if one fails."""

import re
import shutil
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from catalog import SCENARIOS
from commands import ScenarioError, interrupted
from report import Report
from target import Target

LOG_LINES_SHOWN = 15
PROBLEM_PATTERN = re.compile(r"\b(warning|error|critical|crash\w*)\b", re.IGNORECASE)


def play_all(target: Target, names: list[str], jobs: int) -> bool:
    """Returns whether all scenarios passed."""
    logs = Path(tempfile.mkdtemp(prefix="peercache-platforms."))
    reports = [Report(name, logs) for name in names]
    with ThreadPoolExecutor(jobs) as pool:
        try:
            list(pool.map(lambda report: play(target, report), reports))
        except BaseException:
            interrupted.set()
            raise

    failed = [report for report in reports if report.has_failed]
    for report in failed:
        print_last_warnings(report)
    if failed:
        print(f"Failed: {' '.join(report.scenario for report in failed)}. The logs are in {logs}")
    else:
        shutil.rmtree(logs)
    print(f"{len(reports) - len(failed)} passed, {len(failed)} failed")
    return not failed


def play(target: Target, report: Report) -> None:
    began_at = time.monotonic()
    try:
        SCENARIOS[report.scenario].play(target, report)
    except (ScenarioError, OSError) as error:
        report.check(False, str(error))
    report.note(f"{'failed' if report.has_failed else 'passed'} after {time.monotonic() - began_at:.0f} s")


def print_last_warnings(report: Report) -> None:
    """CI may discard the folder of logs, so the output shows their last warnings and errors too."""
    lines = [f"{line} ({log.name})" for log in report.logs.glob("*.log") for line in log.read_text().splitlines()]
    # A pod's lines begin with their time.
    for line in sorted(filter(PROBLEM_PATTERN.search, lines))[-LOG_LINES_SHOWN:]:
        report.note(line)
