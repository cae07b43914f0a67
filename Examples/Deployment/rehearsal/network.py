"""Pods without a cluster: a network namespace for each, on one bridge, with an address that no other pod had before it."""
import http.client
import itertools
import re
import subprocess
import time

GATEWAY = "10.77.0.1"


def run(*command):
    done = subprocess.run(command, capture_output=True, text=True)
    if done.returncode:
        raise RuntimeError(f"{' '.join(command)}: {done.stderr.strip()}")


def make_bridge():
    """In this process's own namespace, where clients and the name server are."""
    run("ip", "link", "set", "lo", "up")
    run("ip", "link", "add", "name", "pods", "type", "bridge")
    run("ip", "address", "add", f"{GATEWAY}/24", "dev", "pods")
    run("ip", "link", "set", "pods", "up")


class Distance:
    """A second bridge, joined to the first one by a wire that takes its time."""

    def __init__(self, bridge, milliseconds, folder):
        self.ends = [folder / "here", folder / "there"]
        run("ip", "link", "add", "name", bridge, "type", "bridge")
        run("ip", "link", "set", bridge, "up")
        for end, other in zip(self.ends, ["pods", bridge]):
            run("vde_switch", "-sock", str(end), "-tap", end.name, "-daemon")
            run("ip", "link", "set", end.name, "master", other, "up")
        self.milliseconds, self.process = milliseconds, None

    def join(self):
        command = ["wirefilter", "-v", ":".join(map(str, self.ends)), "-d", str(self.milliseconds)]
        # It ends with its input.
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)

    def cut(self):
        self.process.kill()
        self.process.wait()


class Pod:
    """A node in a namespace of its own."""

    numbers = itertools.count(10)

    def __init__(self, name, program, environment, token, logs, bridge):
        self.name, self.token, number = name, token, next(self.numbers)
        self.address, self.namespace, self.link = f"10.77.0.{number}", f"pod-{number}", f"link-{number}"
        run("ip", "netns", "add", self.namespace)
        run("ip", "link", "add", "name", self.link, "type", "veth", "peer", "name", "eth0", "netns", self.namespace)
        run("ip", "link", "set", self.link, "master", bridge, "up")
        run("ip", "-n", self.namespace, "link", "set", "lo", "up")
        run("ip", "-n", self.namespace, "address", "add", f"{self.address}/24", "dev", "eth0")
        run("ip", "-n", self.namespace, "link", "set", "eth0", "up")
        # Peers ask the routes for their address; nothing leaves the bridge.
        run("ip", "-n", self.namespace, "route", "add", "default", "via", GATEWAY)
        self.log = logs / f"{name}.{number}.log"
        with self.log.open("w") as log:
            self.process = subprocess.Popen(
                ["ip", "netns", "exec", self.namespace, program], env={**environment, "PEERCACHE_NAME": name}, stdin=subprocess.DEVNULL,
                stdout=log, stderr=log)

    def ask(self, path):
        """Status and text of a page of the port for probes; (0, "") while it does not answer."""
        connection = http.client.HTTPConnection(self.address, 7601, timeout=1)
        try:
            connection.request("GET", path, headers={"Authorization": f"Bearer {self.token}"})
            answer = connection.getresponse()
            return answer.status, answer.read().decode()
        except (OSError, http.client.HTTPException):
            return 0, ""
        finally:
            connection.close()

    def is_ready(self):
        return self.ask("/readyz")[0] == 200

    def metric(self, name, labels=""):
        """Sum over the series whose labels have this text; None while the node does not answer."""
        status, page = self.ask("/metrics")
        if status != 200:
            return None
        return sum(float(value) for found, value in re.findall(rf"^peercache_{name}{{(.*)}} (\S+)$", page, re.M) if labels in found)

    def stop(self, seconds):
        """As the kubelet does: SIGTERM, then SIGKILL. False: it had to be killed."""
        self.process.terminate()
        try:
            return self.process.wait(seconds) == 0
        except subprocess.TimeoutExpired:
            self.process.kill()
            return False
        finally:
            self.remove()

    def remove(self):
        self.process.wait()
        run("ip", "link", "delete", self.link)
        run("ip", "netns", "delete", self.namespace)


def wait(condition, seconds, pause=0.1):
    """How long it took until the condition held; None: it does not."""
    began = time.monotonic()
    while time.monotonic() - began < seconds:
        if condition():
            return time.monotonic() - began
        time.sleep(pause)
    return None
