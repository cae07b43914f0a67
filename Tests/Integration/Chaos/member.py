"""One `peercache-member` process (Tests/Integration/Sources), and the line protocol on its standard input and output."""

import asyncio
import contextlib
import itertools
import json
import os
import signal
from pathlib import Path

from history import Call, Event, Exit, History, Outcome

# The driver treats a call as hung after this many seconds. The limit is far above any timeout of the library and any injected pause.
CALL_LIMIT = 60
ERRORS_WITHOUT_EFFECT = {"loadTimedOut", "notRunning", "overloaded", "peerUnreachable"}


def usual_command(operation: str, key: str, value: int | None) -> str:
    prefix = key.split("-")[0]
    match operation, prefix:
        case "set", _:
            return f"set {key} {value}"
        case "get", _:
            return f"watch {prefix}s get {key}"
        case "invalidate", "row":
            return f"invalidate-checked {key}"
        case _:
            return f"{operation} {key}"


class Member:
    def __init__(self, name: str, host: int, process: asyncio.subprocess.Process, log: Path, history: History) -> None:
        self.name = name
        self.host = host
        # None until the process listens.
        self.address: str | None = None
        self.peer_id: str | None = None
        self.has_exited = False
        self._process = process
        self._log = log
        self._history = history
        self._stop_signal: int | None = None
        self._request_ids = itertools.count()
        self._pending: dict[str, asyncio.Future[list[str] | None]] = {}
        self._reader = asyncio.create_task(self._read_output())

    @property
    def calls_in_flight(self) -> int:
        return len(self._pending)

    async def request(self, command: str) -> list[str] | None:
        """Returns the words of the answer, or None if the process exits first. Raises `TimeoutError` if it hangs."""
        if self.has_exited:
            return None
        request_id = f"#{next(self._request_ids)}"
        answer = self._pending[request_id] = asyncio.get_running_loop().create_future()
        self._process.stdin.write(f"{command} {request_id}\n".encode())
        try:
            return await asyncio.wait_for(answer, CALL_LIMIT)
        finally:
            del self._pending[request_id]

    async def call(self, operation: str, key: str, value: int | None = None, command: str | None = None) -> Call:
        """Runs a cache operation and records it in the history. `command` replaces the usual line of the protocol."""
        call = Call(self.name, operation, key, value, start=self._history.now())
        self._history.calls.append(call)
        try:
            answer = await self.request(command or usual_command(operation, key, value))
        except TimeoutError:
            call.outcome = Outcome.HUNG
            return call
        call.end = self._history.now()
        match answer:
            case ["miss"] if operation == "set":
                call.outcome, call.error = Outcome.REJECTED, "logged out"
            case ["ok"] | ["miss"]:
                call.outcome = Outcome.OK
            case ["ok", "queued"]:
                call.outcome, call.is_queued = Outcome.OK, True
            case ["ok", result, "near"] if result.isdigit():
                call.outcome, call.value, call.is_near_hit = Outcome.OK, int(result), True
            case ["ok", result, "replica"] if result.isdigit():
                call.outcome, call.value, call.is_replica_hit = Outcome.OK, int(result), True
            case ["ok", session_id] if command and command.startswith("log-in "):
                call.outcome, call.session_id = Outcome.OK, session_id
            case ["ok", result] if result.isdigit():
                call.outcome, call.value = Outcome.OK, int(result)
            case ["failed", code] if code in ERRORS_WITHOUT_EFFECT:
                call.outcome, call.error = Outcome.REJECTED, code
            case ["indeterminate"] | None:
                call.outcome = Outcome.UNKNOWN
            case _:
                call.outcome, call.error = Outcome.ERROR, " ".join(answer)
        return call

    def pause(self) -> None:
        self._send(signal.SIGSTOP)

    def resume(self) -> None:
        self._send(signal.SIGCONT)

    def terminate(self) -> None:
        self._stop_signal = signal.SIGTERM
        self._send(signal.SIGTERM)

    async def kill(self) -> None:
        self._stop_signal = signal.SIGKILL
        self._send(signal.SIGKILL)
        await asyncio.shield(self._reader)

    def _send(self, number: int) -> None:
        # `Process.send_signal` polls the child first, which can take its exit status away from asyncio.
        if self._process.returncode is None:
            with contextlib.suppress(ProcessLookupError):
                os.kill(self._process.pid, number)

    async def _read_output(self) -> None:
        async for line in self._process.stdout:
            if line.startswith(b"{"):
                event = json.loads(line)
                if event["kind"] == "listens":
                    self.address = event["detail"]
                    self.peer_id = event["peer"]
            elif line.startswith(b"!"):
                _, kind, nanoseconds, value = line.decode().split()
                self._history.events.append(Event(self.name, kind, int(nanoseconds) / 1e9 - self._history.origin, int(value)))
            elif line.startswith(b"#"):
                request_id, *words = line.decode().split()
                if (answer := self._pending.get(request_id)) and not answer.done():
                    answer.set_result(words)
        status = await self._process.wait()
        self.has_exited = True
        self._history.exits.append(Exit(self.name, self._stop_signal, status, self._log.read_text(errors="replace")[:4000]))
        for answer in self._pending.values():
            if not answer.done():
                answer.set_result(None)
