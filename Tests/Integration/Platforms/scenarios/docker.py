"""Scenarios on Docker, whose containers have no IPv6 address."""

import json
import re
import time
from pathlib import Path

from client import Client
from commands import end, pause, wait_for
from compose_project import ComposeProject
from manifest import PRODUCT_COUNT
from report import Report
from target import DEPLOYMENT_FILES, REPOSITORY, Target

# Prometheus and Grafana are left out, because their images cannot be pulled.
NODES = ["node1", "node2", "node3", "node4", "node5"]
LARGE_VALUE_BYTES = 8_000_000
WRITERS = 20
WRITES_EACH = 10
# Together, these values take less than half of one node's store.
KEYS_THAT_FIT = 5


def start_nodes(project: ComposeProject, nodes: list[str], host: str = "peercache", network: str | None = None) -> Client:
    project.up(*nodes)
    client = project.start_client("redis", host, project.secrets["redis-password"], project.secrets["admin-token"], network=network)
    client.wait_for_cluster(project.addresses())
    return client


def cluster(target: Target, report: Report) -> None:
    """The five nodes of compose.yaml serve the published port, and survive the replacement of a node."""
    with ComposeProject(target.local_node(), report, DEPLOYMENT_FILES) as project:
        client = start_nodes(project, NODES, host="127.0.0.1", network="host")
        client.call("store", 1_000)
        client.call("command", "SET", "greeting", "hello")
        reply = client.call("command", "EVAL", "return redis.call('get', KEYS[1])", "1", "greeting")
        report.check(reply == "hello", f"a script read {reply!r} through the published Redis port")
        members = client.call("member_count", "127.0.0.1")
        report.check(members == len(NODES), f"the published admin port shows {members} members")
        project.up("--no-deps", "--force-recreate", "node2")
        client.check_nothing_lost("replacing a node")
        project.check_clean_stop()


def update(target: Target, report: Report) -> None:
    """The update of nodes.md replaces all nodes under load."""
    with ComposeProject(target.local_node(), report, DEPLOYMENT_FILES) as project:
        client = start_nodes(project, NODES)
        client.call("store", 3_000)
        with client.under_load("update"):
            for node in NODES:
                project.up("--no-deps", "--force-recreate", node)
        project.check_clean_stop()


def write_large_values(client: Client, report: Report, key_count: int) -> int:
    """Returns how many acknowledged values were missing when their writer read them back."""
    outcomes = client.call("write_large_values", WRITERS, WRITES_EACH, LARGE_VALUE_BYTES, key_count)
    is_orderly = outcomes.keys() <= {"stored", "missed", "deferred"}
    has_progress = "stored" in outcomes and outcomes.get("deferred", 0) < WRITERS * WRITES_EACH / 2
    report.check(is_orderly and has_progress, f"the writes to {key_count} keys ended as {outcomes}")
    return int(outcomes.get("missed", 0))


def large_values(target: Target, report: Report, node_count: int) -> None:
    """Twenty clients write 8 MB values to empty and to full nodes at the memory limit of compose.yaml."""
    with ComposeProject(target.local_node(), report, DEPLOYMENT_FILES) as project:
        client = start_nodes(project, NODES[:node_count], host="node1")
        misses = write_large_values(client, report, KEYS_THAT_FIT)
        # A read that times out looks like a miss. The store has room, so any other miss is a lost value.
        (failed_reads,) = re.findall(r"reads_failed:(\d+)", client.call("command", "INFO", "stats"))
        report.check(misses <= int(failed_reads), f"{misses} reads missed, and the node counts {failed_reads} failed reads")

        # Each node has 96 MB for values, and each value has two replicas.
        fillers = max(1_200, 600 * node_count)
        client.call("write_large_values", 1, fillers, 100_000, fillers)
        evictions = [client.call("metric", address, "evictions_total") for address in project.addresses()]
        report.check(all(evictions), f"the nodes are full, and have evicted {evictions} values")

        # The values in flight now exceed the store, so one can be evicted before it is read back.
        write_large_values(client, report, WRITERS * WRITES_EACH)
        project.check_no_restarts()
        for node in NODES[:node_count]:
            status = project.compose.run("exec", node, "bash", "-c", 'echo "$(</proc/1/status)"')
            (peak_kibibytes,) = re.findall(r"VmHWM:\s+(\d+)", status)
            report.note(f"the resident memory of {node} peaked at {int(peak_kibibytes) // 1_024} MiB")


def documented_application(target: Target, report: Report) -> None:
    """The Compose file and the update script of deployment.md, with the shop."""
    guide = (REPOSITORY / "docs/deployment.md").read_text().partition("\n## Docker Compose\n")[2]
    compose_file, script, *_ = re.findall(r"^```\w+\n(.*?)^```", guide, re.MULTILINE | re.DOTALL)
    # The shop's image has no curl, so the health check is that of the shipped compose.yaml.
    node = target.local_node()
    shipped = node.shell.run("docker", "compose", "--file", str(node.source_on_node / DEPLOYMENT_FILES / "compose.yaml"), "config", "--format=json")
    shop = {
        "environment": {"SHOP_HOST": "::", "SHOP_DATABASE": "/data/shop.sqlite", "SHOP_PRODUCTS": str(PRODUCT_COUNT)},
        "tmpfs": ["/data:mode=1777"],
        "healthcheck": {"test": json.loads(shipped)["services"]["node1"]["healthcheck"]["test"]},
    }
    folder = Path(".build-documented/shop")
    (node.source / folder).mkdir(parents=True, exist_ok=True)
    (node.source / folder / "compose.yaml").write_text(compose_file)
    (node.source / folder / "compose.override.yaml").write_text(json.dumps({"services": {"shop": shop}}))

    with ComposeProject(node, report, folder) as project:
        project.up()
        client = project.start_client("shop", "shop", "8080")
        client.wait_for_cluster(project.addresses())
        client.call("store", 300)
        old = {container["Id"] for container in project.containers()}
        project.shell.run("sh", "-c", script)
        new = {container["Id"] for container in project.containers()}
        report.check(len(new) == len(old) and new.isdisjoint(old), f"the script replaced {len(old - new)} of {len(old)} containers")
        client.check_nothing_lost("the update script")

        project.up("--force-recreate")
        lost, total = client.call("count_lost")
        report.note(f"a plain `docker compose up`: {lost} of {total} values lost")
        project.check_clean_stop()


def early_stop(target: Target, report: Report) -> None:
    """Both programs obey SIGTERM as process 1 while they are still starting."""
    shell = target.local_node().shell
    docker = shell.with_arguments("docker")
    # The node waits for its secret on an input that stays open. The shop takes long to create this many products.
    slow_starts = {
        "peercache-node": ["--redis=127.0.0.1:6379", "--secret-file=/dev/stdin"],
        "shop": ["--database=/data/shop.sqlite", "--products=1000000"],
    }
    for image, arguments in slow_starts.items():
        name = f"early-stop-{image}"
        # Only root may reopen the container's input.
        options = [f"--name={name}", "--interactive", "--user=0", "--network=none", "--tmpfs=/data"]
        docker.run("create", *options, image, *arguments)
        attached = docker.start("start", "--interactive", name)
        try:
            wait_for("the container", lambda name=name: docker.run("inspect", "--format={{.State.Status}}", name).strip() != "created")
            # No program can handle a signal before the dynamic linker has loaded it.
            pause(1)
            is_running = docker.run("inspect", "--format={{.State.Running}}", name).strip() == "true"
            was_starting = is_running and not shell.run("sh", "-c", f"docker logs {name} 2>&1")
            began_at = time.monotonic()
            docker.run("stop", name)
            seconds = time.monotonic() - began_at
            code = int(docker.run("inspect", "--format={{.State.ExitCode}}", name))
            report.check(was_starting, f"{image} was still starting")
            report.check(code in (0, 143), f"{image} exited with {code}, {seconds:.1f} s after SIGTERM")
        finally:
            docker.run("rm", "--force", name)
            end(attached)
