"""A platform's private network."""

from network import Namespaces, execute

GATEWAY = "10.214.0.254"


class Subnet(Namespaces):
    """Hosts can be unplugged, and the bridge has an address for Redis. No route leads out of the subnet."""

    def open(self) -> None:
        super().open()
        # Without a fixed MAC address, the bridge would change it when a host is unplugged.
        self._configure(self._switch, "link set switch address 02:00:00:00:00:01", f"address add {GATEWAY}/24 dev switch")

    def gateway_prefix(self) -> list[str]:
        return ["ip", "netns", "exec", self._switch]

    def plug(self, host: int) -> None:
        self._configure(self._switch, f"link set host{host} master switch")

    def unplug(self, host: int) -> None:
        self._configure(self._switch, f"link set host{host} nomaster")

    def isolate(self, host: int) -> None:
        """Isolated hosts reach the gateway, but not each other."""
        self._configure(self._switch, f"link set host{host} type bridge_slave isolated on")

    def end_isolation(self, host: int) -> None:
        self._configure(self._switch, f"link set host{host} type bridge_slave isolated off")

    def block_gateway_port(self, port: int) -> None:
        rule = f"tcp dport {port} reject with tcp reset"
        self._gateway_nft(f"table ip fault {{ chain in {{ type filter hook input priority 0; {rule}; }}; }}")

    def heal_gateway(self) -> None:
        self._gateway_nft("delete table ip fault")

    def _gateway_nft(self, script: str) -> None:
        execute([*self.gateway_prefix(), "nft", "--file", "-"], script + "\n")
