"""A minimal Redis client, because the client's image has only Python's standard library."""

import contextlib
import io
import socket

from load import Failed

PORT = 6379
CONNECT_TIMEOUT_SECONDS = 1
ATTEMPTS = 4


class ErrorReply(Failed):
    pass


class RedisConnection:
    """Like the usual libraries, it reconnects and repeats a command if the connection breaks."""

    def __init__(self, host: str, password: str, timeout_seconds: float = 5, attempts: int = ATTEMPTS) -> None:
        self._host = host
        self._password = password
        self._timeout_seconds = timeout_seconds
        self._attempts = attempts
        self._stream: io.BufferedRWPair | None = None

    def call(self, *words: bytes) -> bytes | None:
        failure = None
        for _ in range(self._attempts):
            try:
                return self._exchange(self._stream or self._connect(), words)
            except OSError as error:
                failure = error
                self.close()
        raise Failed(f"no reply to {words[0].decode()}: {failure!r}")

    def close(self) -> None:
        if self._stream:
            # Closing flushes, which fails on a broken connection.
            with contextlib.suppress(OSError):
                self._stream.close()
        self._stream = None

    def _connect(self) -> io.BufferedRWPair:
        with socket.create_connection((self._host, PORT), timeout=CONNECT_TIMEOUT_SECONDS) as connection:
            connection.settimeout(self._timeout_seconds)
            self._stream = connection.makefile("rwb")
        self._exchange(self._stream, (b"AUTH", self._password.encode()))
        return self._stream

    def _exchange(self, stream: io.BufferedRWPair, words: tuple[bytes, ...]) -> bytes | None:
        stream.write(b"*%d\r\n" % len(words))
        stream.writelines(b"$%d\r\n%s\r\n" % (len(word), word) for word in words)
        stream.flush()

        line = stream.readline()
        if not line.endswith(b"\r\n"):
            raise ConnectionError("the node closed the connection")
        kind = line[:1]
        text = line[1:-2]
        if kind == b"-":
            raise ErrorReply(text.decode())
        if kind != b"$":
            return text
        if text == b"-1":
            return None
        value = stream.read(int(text) + 2)
        if len(value) < int(text) + 2:
            raise ConnectionError("the node closed the connection during a reply")
        return value[:-2]
