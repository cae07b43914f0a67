"""Tests .ci/progress, which condenses the output of Tests/run and Examples/run-demo."""

import os
import pty
import signal
import subprocess
import tempfile
import unittest
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
ROUTINE = [
    "Computing version for swift-log",
    "[12/588] Compiling PeerCacheCore Stamp.swift",
    "◇ Test errorIsThrown(error:) started.",
    "◇ Test case passing 1 argument seed → 1 to decodes(seed:) started.",
    '◇ Test case passing 1 argument text → "*1',
    "$1",
    '" to malformedReplyThrows(text:) started.',
    "✔ Test errorIsThrown(error:) passed after 0.001 seconds.",
    "✔ Suite StampTests passed after 0.002 seconds.",
] * 30
MESSAGES = [f"info peercache: message {number}" for number in range(100)]
CLOSING_LINE = "✔ Test run with 30 tests in 30 suites passed after 1.000 seconds."
# Tests/run condenses two commands, and must stay within 150 lines together with its seeds.
LINES_PER_COMMAND_MAX = 50
TIMEOUT_SECONDS = 60


class ProgressTests(unittest.TestCase):
    def setUp(self):
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))

    def start(self, script, stdout=subprocess.PIPE):
        process = subprocess.Popen(
            ["bash", "-euc", f"source .ci/progress; {script}"],
            cwd=ROOT,
            env={**os.environ, "TMPDIR": str(self.folder)},
            stdin=subprocess.PIPE,
            stdout=stdout,
            encoding="utf-8",
            errors="surrogateescape",
            start_new_session=True,
        )
        return self.enterContext(process)

    def condense(self, lines, status=0, setup=":"):
        process = self.start(f"{setup}; with_progress Testing sh -c 'cat; exit {status}'")
        output, _ = process.communicate("\n".join(lines), timeout=TIMEOUT_SECONDS)
        self.assertEqual(process.returncode, status)
        return output.splitlines()

    def test_success_keeps_seeds_and_closing_line(self):
        seed = "maps of strings: PEERCACHE_SEED=3"
        output = self.condense([*ROUTINE, *MESSAGES, seed, "invalid UTF-8 \udce2", CLOSING_LINE])
        self.assertEqual(output[-2:], [seed, CLOSING_LINE])
        self.assertFalse(set(output) & set(ROUTINE))
        self.assertEqual(list(self.folder.iterdir()), [])

    def test_output_is_bounded_on_a_slow_machine(self):
        an_hour_per_line = 'read() { SECONDS=$((SECONDS + 3600)); builtin read "$@"; }'
        output = self.condense(ROUTINE * 10 + MESSAGES, setup=an_hour_per_line)
        self.assertLessEqual(len(output), LINES_PER_COMMAND_MAX)
        self.assertIn("step 12 of 588", output[2])

    def test_failure_is_followed_by_its_explanation(self):
        failures = [
            "Stamp.swift:3:9: error: cannot find 'clock' in scope",
            "✘ Test joins() recorded an issue at JoinTests.swift:9:5: The peer has not started.",
            "Stamp.swift:3: Fatal error: Index out of range",
            "*** Program crashed: Bad pointer dereference at 0x0 ***",
        ]
        for failure in failures:
            with self.subTest(failure):
                output = self.condense([*MESSAGES, failure, "explanation", CLOSING_LINE], status=1)
                start = output.index(failure)
                self.assertEqual(output[start - 1 : -1], [MESSAGES[-1], failure, "explanation", CLOSING_LINE])

    def test_unrecognised_failure_prints_every_message_and_keeps_the_log(self):
        output = self.condense(ROUTINE + MESSAGES, status=124)
        self.assertEqual([line for line in output if line in MESSAGES], MESSAGES)
        log = Path(output[-1].split(" is in ")[1])
        self.assertEqual(log.read_text(encoding="utf-8").splitlines(), ROUTINE + MESSAGES)

    def test_verbose_prints_everything(self):
        output = self.condense(ROUTINE + MESSAGES, status=3, setup="peercache_verbose=1")
        self.assertEqual(output[1:], ROUTINE + MESSAGES)

    def test_terminal_redraws_one_line(self):
        reader, terminal = pty.openpty()
        self.addCleanup(os.close, terminal)
        process = self.start("with_progress Testing cat", stdout=terminal)
        process.communicate("[1/2] Compiling\n[2/2] Linking\ndone\n", timeout=TIMEOUT_SECONDS)
        with open(reader, "rb") as screen:
            screen.readline()
            self.assertRegex(screen.readline(), rb"step 1 of 2.*\r.*step 2 of 2.*\r.*done")

    def test_interrupt_ends_the_script(self):
        # A background job ignores SIGINT, and the script would inherit that.
        signal.signal(signal.SIGINT, signal.default_int_handler)
        process = self.start("with_progress Testing cat; echo continued")
        print("[1/2] Compiling", file=process.stdin, flush=True)
        process.stdout.readline()
        self.assertIn("step 1 of 2", process.stdout.readline())
        os.killpg(process.pid, signal.SIGINT)
        self.assertIn(process.wait(TIMEOUT_SECONDS), [-signal.SIGINT, 128 + signal.SIGINT])
        self.assertNotIn("continued", process.stdout.read())


if __name__ == "__main__":
    unittest.main()
