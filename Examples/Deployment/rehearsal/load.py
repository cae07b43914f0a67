"""Clients of Redis that read and write all the time, and know what each answer may be."""
import collections
import random
import socket
import threading
import time
import zlib

# Near copies live for a second: so long after a write a read may still have the value before it.
OLDER_FOR = 1.5


class Failed(Exception):
    """An error answer, or none from any node."""


class Client:
    """As the usual libraries: when its connection has ended it opens another one, to any node of the service, and sends the command again."""

    TRIES = 4

    def __init__(self, service, password):
        self.service, self.password, self.stream, self.retries = service, password, None, 0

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
                self.retries += 1
                if attempt == self.TRIES:
                    raise Failed(f"no answer: {error}") from error


class Value:
    """What a key has, as far as its writer knows."""

    def __init__(self, key):
        self.key, self.written, self.confirmed, self.since, self.hasFailed = key, 0, 0, 0.0, False

    def text(self, version):
        return f"{self.key} {version} ".encode() + b"." * (zlib.crc32(self.key.encode()) % 3000)

    def judge(self, found, confirmed, since):
        """What is wrong with a read that began when this version was confirmed; None: nothing."""
        if found is None:
            return "missed" if confirmed else None
        version = int(found.split(b" ")[1])
        if found != self.text(version) or version > self.written:
            return "wrong"
        return "outdated" if version < confirmed and time.monotonic() - since > OLDER_FOR else None


class Load:
    READERS = 3

    def __init__(self, service, password, count):
        self.service, self.password = service, password
        self.values = [Value(f"key:{number}") for number in range(count)]
        self.figures, self.errors, self.lock, self.isEnding = collections.Counter(), collections.Counter(), threading.Lock(), False
        self.slowest, self.since = 0.0, time.monotonic()
        self.threads = []
        # Each worker holds its lock from the start of a command until the outcome has been counted.
        self.busy = [threading.Lock() for _ in range(1 + self.READERS)]

    def write_all(self):
        client = Client(self.service, self.password)
        for value in self.values:
            value.written = 1
        for first in range(0, len(self.values), 500):
            batch = self.values[first:first + 500]
            client.ask(*[(b"SET", value.key.encode(), value.text(1)) for value in batch])
            for value in batch:
                value.confirmed = 1
        client.close()

    def begin(self):
        self.threads = [threading.Thread(target=self.work, args=(work, pause, busy), daemon=True) for (work, pause), busy in zip([
            (self.write_one, 0.006), *[(self.read_one, 0.003)] * self.READERS], self.busy)]
        for thread in self.threads:
            thread.start()

    def end(self):
        self.isEnding = True
        for thread in self.threads:
            thread.join()

    def work(self, one, pause, busy):
        client, count = Client(self.service, self.password), 0
        while not self.isEnding:
            with busy:
                began, retries = time.monotonic(), client.retries
                outcome = one(client, random.choice(self.values))
                took, count = time.monotonic() - began, count + 1
                with self.lock:
                    self.figures.update([one.__name__, outcome] if outcome else [one.__name__])
                    self.figures["retries"] += client.retries - retries
                    self.slowest = max(self.slowest, took)
            if count % 200 == 0:
                client.close()  # so that every node has clients
            time.sleep(pause)

    def note(self, error):
        with self.lock:
            self.errors[str(error)] += 1

    def read_one(self, client, value):
        confirmed, since, began = value.confirmed, value.since, time.monotonic()
        try:
            found, = client.ask((b"GET", value.key.encode()))
        except Failed as error:
            self.note(error)
            return "failed reads"
        problem = value.judge(found, confirmed, since)
        if problem:
            took = time.monotonic() - began
            self.note(f"{problem}: {value.key} after {began - self.since:.1f} s, in {took:.2f} s{', a write had failed' if value.hasFailed else ''}")
        return problem

    def write_one(self, client, value):
        value.written += 1
        version = value.written
        try:
            client.ask((b"SET", value.key.encode(), value.text(version)))
        except Failed as error:
            self.note(error)
            value.hasFailed = True
            return "failed writes"
        value.confirmed, value.since, value.hasFailed = version, time.monotonic(), False
        return None

    def take(self):
        """What has happened since the last call."""
        # Wait for running commands, so that their failures do not count against the next phase.
        for busy in self.busy:
            with busy:
                pass
        with self.lock:
            taken = self.figures, self.errors, self.slowest
            self.figures, self.errors, self.slowest, self.since = collections.Counter(), collections.Counter(), 0.0, time.monotonic()
        return taken

    def lost(self):
        """Values that no node gives any more, or an older one in their place."""
        time.sleep(OLDER_FOR)
        client, lost = Client(self.service, self.password), []
        client.TRIES = 20  # The service may still list a lost node, and this check must reach a live one.
        for first in range(0, len(self.values), 500):
            batch = self.values[first:first + 500]
            before = [(value.confirmed, value.since) for value in batch]
            found = client.ask(*[(b"GET", value.key.encode()) for value in batch])
            lost += [value.key for value, one, state in zip(batch, found, before) if value.judge(one, *state)]
        client.close()
        return lost
