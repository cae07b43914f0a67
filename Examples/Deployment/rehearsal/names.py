"""A name server that lists the addresses of each region's nodes."""
import random
import socket
import struct
import threading
import time

from network import GATEWAY

ZONE = "default.svc.cluster.local"
A = 1
RESOLVER = f"search {ZONE} svc.cluster.local cluster.local\nnameserver {GATEWAY}\noptions ndots:5\n"


class Names:
    # Until the records say that a pod came or went.
    DELAY = 1.0
    # CoreDNS keeps an answer as long, also that there is no such name.
    TTL = 5

    def __init__(self):
        self.records, self.answers, self.lock = [], {}, threading.Lock()
        self.socket = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        self.socket.bind((GATEWAY, 53))
        threading.Thread(target=self.serve, daemon=True).start()

    def add(self, service, pod):
        with self.lock:
            self.records.append({"service": service, "pod": pod, "from": time.monotonic() + self.DELAY, "to": float("inf")})

    def remove(self, pod):
        with self.lock:
            for record in self.records:
                if record["pod"] is pod:
                    record["to"] = time.monotonic() + self.DELAY

    def serve(self):
        while True:
            query, client = self.socket.recvfrom(4096)
            try:
                self.socket.sendto(self.answer(query), client)
            except (IndexError, struct.error, UnicodeDecodeError):
                pass  # no question

    def answer(self, query):
        labels, at = [], 12
        while query[at]:
            labels.append(query[at + 1:at + 1 + query[at]].decode().lower())
            at += 1 + query[at]
        kind, = struct.unpack(">H", query[at + 1:at + 3])
        found = self.look_up(".".join(labels), kind)
        header = query[:2] + struct.pack(">HHHHH", 0x8580 if found is not None else 0x8583, 1, len(found or []), 0, 0)
        # Each record is about the name in the question, at byte 12.
        records = [struct.pack(">HHHIH", 0xC00C, kind, 1, self.TTL, len(data)) + data for data in found or []]
        return header + query[12:at + 5] + b"".join(records)

    def look_up(self, name, kind):
        """The records' data; None: there is no such name."""
        with self.lock:
            now = time.monotonic()
            until, found = self.answers.get((name, kind), (0, None))
            if until <= now:
                found = self.find(name, kind, now)
                self.answers[name, kind] = now + self.TTL, found
        return random.sample(found, len(found)) if found else found

    def find(self, name, kind, now):
        pods = [one["pod"] for one in self.records if one["from"] <= now < one["to"] and name == f"{one['service']}.{ZONE}"]
        if not pods:
            return None
        return [socket.inet_aton(pod.address) for pod in pods] if kind == A else []
