"""A Redis client."""
import random
import socket


class Failed(Exception):
    """An error answer, or none from any node."""


class Client:
    """As the usual libraries: when its connection has ended it opens another one, to any node of the service, and sends the command again."""

    TRIES = 4

    def __init__(self, service, password):
        self.service, self.password, self.stream = service, password, None

    def connect(self):
        address = random.choice(self.service)
        try:
            connection = socket.create_connection((address, 6379), timeout=1)
        except OSError as error:
            raise ConnectionError(f"{address}: {error}") from error
        connection.settimeout(5)
        self.stream = connection.makefile("rwb")
        connection.close()  # with the stream
        self.send([(b"AUTH", self.password)])
        self.read()

    def close(self):
        stream, self.stream = self.stream, None
        try:
            if stream:
                stream.close()
        except OSError:
            pass  # what could not be sent

    def send(self, commands):
        for words in commands:
            self.stream.write(b"*%d\r\n" % len(words) + b"".join(b"$%d\r\n%s\r\n" % (len(word), word) for word in words))
        self.stream.flush()

    def read(self):
        line = self.stream.readline()
        if not line.endswith(b"\r\n"):
            raise ConnectionError("the node has closed the connection")
        kind, rest = line[:1], line[1:-2]
        if kind == b"-":
            raise Failed(rest.decode())
        if kind != b"$":
            return rest
        return None if rest == b"-1" else self.stream.read(int(rest) + 2)[:-2]

    def ask(self, *commands):
        """The answers, of commands that may be sent twice."""
        for attempt in range(1, self.TRIES + 1):
            try:
                if not self.stream:
                    self.connect()
                self.send(commands)
                return [self.read() for _ in commands]
            except OSError as error:
                self.close()
                if attempt == self.TRIES:
                    raise Failed(f"no answer: {error}") from error
