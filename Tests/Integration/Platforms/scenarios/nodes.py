"""Scenarios for the StatefulSet of standalone nodes."""

import tempfile
from pathlib import Path

from certificates import Authority
from commands import Tool, wait_for
from namespace import Namespace
from pod_watch import Pod
from report import Report
from target import Target

FILE = "nodes.yaml"
TLS_FOLDER = "/run/secrets/tls"
# While a node is silent, calls for its keys and calls on its connections can fail, and the replicas can lag.
EFFECTS_OF_A_FAILURE = ("failed", "missed", "stale")


def roll_out_and_scale_down(namespace: Namespace, report: Report) -> None:
    with namespace.client.under_load("rollout"):
        namespace.roll_out()
    with namespace.client.under_load("scaling down by one"):
        namespace.scale(len(namespace.pods()) - 1)
    namespace.check_clean_exits()
    joined = report.logs_that_contain("Startup complete")
    alone = report.logs_that_contain("found=no other peers")
    report.check(bool(joined) and not alone, f"{len(alone)} of {len(joined)} nodes started without finding their peers")


def rollout(target: Target, report: Report) -> None:
    """A rollout and a scale-down under load."""
    with Namespace(target, report, FILE) as namespace:
        namespace.deploy()
        roll_out_and_scale_down(namespace, report)


def without_ipv6(target: Target, report: Report) -> None:
    """The same in pods that have no IPv6 address."""
    with Namespace(target, report, FILE) as namespace:
        namespace.manifest.disable_ipv6()
        namespace.deploy()
        roll_out_and_scale_down(namespace, report)


def with_certificates(target: Target, report: Report) -> None:
    """The same with a certificate that is renewed before the rollout. It needs the TLS trait."""
    with Namespace(target, report, FILE) as namespace, tempfile.TemporaryDirectory() as folder:
        manifest = namespace.manifest
        name = f"*.{manifest.peer_service['metadata']['name']}.{namespace.name}.svc.cluster.local"
        manifest.pod["volumes"].append({"name": "tls", "secret": {"secretName": "peercache-tls"}})
        manifest.container["volumeMounts"].append({"name": "tls", "mountPath": TLS_FOLDER})
        manifest.set_variable("PEERCACHE_TLS_CERTIFICATE", f"{TLS_FOLDER}/tls.crt")
        manifest.set_variable("PEERCACHE_TLS_KEY", f"{TLS_FOLDER}/tls.key")
        manifest.set_variable("PEERCACHE_TLS_ROOTS", f"{TLS_FOLDER}/ca.crt")
        manifest.set_variable("PEERCACHE_TLS_NAMES", name)

        authority = Authority(Path(folder))
        secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "peercache-tls"}}
        namespace.apply(secret | {"stringData": authority.issue(name)})
        namespace.deploy()
        namespace.apply(secret | {"stringData": authority.issue(name)})
        roll_out_and_scale_down(namespace, report)


def single_copy(target: Target, report: Report) -> None:
    """A node that leaves hands off the values of which it has the only copy."""
    with Namespace(target, report, FILE) as namespace:
        namespace.manifest.set_replicas(3)
        namespace.manifest.set_variable("PEERCACHE_COPIES", "1")
        client = namespace.deploy()
        count = client.call("metric", namespace.pods()[-1].address, "cache_entries")
        report.check(count > 300, f"the last node has the only copy of {count} values")
        namespace.scale(2)
        client.check_nothing_lost("scaling down by one")
        namespace.check_clean_exits()


def containerd_tasks(target: Target) -> Tool:
    return target.local_node().shell.with_arguments("ctr", "--namespace=k8s.io", "tasks")


def current_state(namespace: Namespace, pod: Pod) -> Pod:
    (current,) = [other for other in namespace.pods() if other.uid == pod.uid]
    return current


def hung_node(target: Target, report: Report) -> None:
    """A frozen node stops getting clients before its liveness probe restarts it, and returns when it thaws."""
    with Namespace(target, report, FILE) as namespace:
        client = namespace.deploy()
        victim, *others = namespace.pods()
        with client.under_load("a hung node", tolerated=EFFECTS_OF_A_FAILURE):
            containerd_tasks(target).run("pause", victim.container_id)
            try:
                seconds = wait_for("an unready pod", lambda: not current_state(namespace, victim).is_ready, timeout_seconds=50)
            finally:
                containerd_tasks(target).run("resume", victim.container_id)
            report.note(f"the Service dropped the hung node after {seconds:.0f} s")
            report.check(all(current_state(namespace, pod).is_ready for pod in others), "the other nodes stayed in the Service")
            namespace.wait_for_pods()
            namespace.wait_for_cluster()


def lost_node(target: Target, report: Report) -> None:
    """A node's machine disappears without closing its connections. The others restore the replicas, and a new pod joins."""
    with Namespace(target, report, FILE) as namespace:
        client = namespace.deploy()
        victim, *others = namespace.pods()
        with client.under_load("a lost node", tolerated=EFFECTS_OF_A_FAILURE):
            tasks = [line.split() for line in containerd_tasks(target).run("list").splitlines()]
            (process,) = [task[1] for task in tasks if task[0] == victim.container_id]
            target.local_node().shell.run("nsenter", f"--target={process}", "--net", "ip", "link", "set", "eth0", "down")
            seconds = client.wait_for_cluster([pod.address for pod in others])
            report.note(f"the other nodes had detected the failure and restored the replicas after {seconds:.0f} s")
            namespace.kubectl.run("delete", "pod", victim.name, "--grace-period=1")
            namespace.wait_for_deletion(victim)
            namespace.wait_for_pods()
            namespace.wait_for_cluster()
        with client.under_load("scaling down after the replacement"):
            namespace.scale(len(others))
