"""Where members run: on the loopback interface, or in network namespaces that can be partitioned."""

import enum
import itertools
import os
import shutil
import subprocess
from collections.abc import Iterable
from typing import Self

HOSTS = range(6)


class Direction(enum.Enum):
    """The values select a port of the bridge in an nftables rule."""

    OUTGOING = "iifname"
    INCOMING = "oifname"


class Loopback:
    """Runs every member on 127.0.0.1, at a port that the system chooses."""

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exception: object) -> None:
        pass

    def command_prefix(self, host: int) -> list[str]:
        return []

    def bind_address(self, host: int) -> str:
        return "127.0.0.1:0"

    def seeds(self, running: list[str]) -> list[str]:
        return running


class Namespaces:
    """Gives every host a network namespace. The bridge that connects them has its own namespace, so the machine's network is untouched."""

    def __init__(self) -> None:
        self._switch = f"peercache-chaos-{os.getpid()}"
        self._created: list[str] = []

    @staticmethod
    def missing_requirement() -> str | None:
        if os.geteuid() != 0:
            return "root"
        if not shutil.which("ip") or not shutil.which("nft"):
            return "iproute2 and nftables"
        if subprocess.run(["unshare", "--net", "true"], capture_output=True, check=False).returncode != 0:
            return "permission to create network namespaces"
        return None

    def __enter__(self) -> Self:
        try:
            self._create(self._switch, ["link add switch type bridge", "link set switch up"])
            for host in HOSTS:
                self._create(
                    self._namespace(host),
                    [
                        f"link add eth0 type veth peer name host{host} netns {self._switch}",
                        f"address add {self._ip_address(host)}/24 dev eth0",
                        "link set eth0 up",
                        "link set lo up",
                    ],
                )
                self._configure(self._switch, [f"link set host{host} master switch up"])
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *exception: object) -> None:
        while self._created:
            subprocess.run(["ip", "netns", "delete", self._created.pop()], check=False)

    def command_prefix(self, host: int) -> list[str]:
        return ["ip", "netns", "exec", self._namespace(host)]

    def bind_address(self, host: int) -> str:
        return f"{self._ip_address(host)}:7600"

    def seeds(self, running: list[str]) -> list[str]:
        return [self.bind_address(host) for host in HOSTS]

    def isolate(self, host: int, directions: Iterable[Direction] = Direction) -> None:
        """Makes the bridge silently drop the host's packets in the given directions."""
        self._drop(f"{direction.value} host{host}" for direction in directions)

    def split(self, sides: list[list[int]]) -> None:
        """Makes the bridge silently drop all packets between hosts on different sides."""
        pairs = (pair for first, second in itertools.permutations(sides, 2) for pair in itertools.product(first, second))
        self._drop(f"iifname host{sender} oifname host{receiver}" for sender, receiver in pairs)

    def _drop(self, conditions: Iterable[str]) -> None:
        script = [
            "add table bridge partition",
            "add chain bridge partition packets { type filter hook forward priority 0; }",
            *(f"add rule bridge partition packets {condition} drop" for condition in conditions),
        ]
        self._nft(self._switch, "\n".join(script) + "\n")

    def heal(self) -> None:
        self._nft(self._switch, "delete table bridge partition\n")

    def raise_firewall(self, host: int) -> None:
        """Makes the host answer every TCP packet with a reset, so that it looks like a machine whose process has crashed."""
        script = """
            add table inet firewall
            add chain inet firewall packets { type filter hook input priority 0; }
            add rule inet firewall packets iifname eth0 tcp flags & rst == 0 reject with tcp reset
            add rule inet firewall packets iifname eth0 meta l4proto udp reject
        """
        self._nft(self._namespace(host), script)

    def lower_firewall(self, host: int) -> None:
        self._nft(self._namespace(host), "delete table inet firewall\n")

    def _namespace(self, host: int) -> str:
        return f"{self._switch}-{host}"

    def _ip_address(self, host: int) -> str:
        return f"10.78.0.{host + 1}"

    def _create(self, namespace: str, commands: list[str]) -> None:
        subprocess.run(["ip", "netns", "add", namespace], check=True)
        self._created.append(namespace)
        self._configure(namespace, commands)

    def _configure(self, namespace: str, commands: list[str]) -> None:
        subprocess.run(["ip", "-netns", namespace, "-batch", "-"], input="\n".join(commands) + "\n", text=True, check=True)

    def _nft(self, namespace: str, script: str) -> None:
        subprocess.run(["ip", "netns", "exec", namespace, "nft", "--file", "-"], input=script, text=True, check=True)
