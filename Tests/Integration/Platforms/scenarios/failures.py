"""Scenarios in which a pod or a node of the shipped Deployment fails."""

import json
import secrets

from commands import wait_for
from manifest import Resource
from namespace import Namespace
from report import Report
from target import Target

from scenarios.application import DEPLOYMENT

CRASHES = 4
# This is long enough for the pod to join the cluster and to take over its keys.
SECONDS_UNTIL_CRASH = 6
REPLACEMENT_SECONDS_MAX = 120
# The taint keeps the pods of other scenarios off the node that is lost.
DOOMED_TAINT = {"key": "peercache-doomed", "effect": "NoSchedule"}


def crash_loop(target: Target, report: Report) -> None:
    """The new pod of a rollout is killed again and again, beside two pods under load."""
    with Namespace(target, report, DEPLOYMENT) as namespace:
        namespace.manifest.set_replicas(2)
        client = namespace.deploy()
        container = namespace.manifest.container
        container["command"] = ["bash", "-c", f"timeout --signal=KILL {SECONDS_UNTIL_CRASH} shop; exit 1"]
        # The pod gets no requests, because those in flight would fail with it.
        container["readinessProbe"] = {"exec": {"command": ["false"]}}
        with client.under_load(f"{CRASHES} crashes of a new pod"):
            namespace.apply(namespace.manifest.workload)
            wait_for("the crashes", lambda: any(pod.restart_count >= CRASHES for pod in namespace.pods()), timeout_seconds=400)


def lost_node(target: Target, report: Report) -> None:
    """One of two pods is on a node without a kubelet. Kubernetes must replace it within two minutes of the node's last heartbeat."""
    name = f"doomed-{secrets.token_hex(4)}"
    with Namespace(target, report, DEPLOYMENT) as namespace:
        manifest = namespace.manifest
        manifest.set_replicas(2)
        manifest.pod["tolerations"].append(DOOMED_TAINT | {"operator": "Exists"})
        preference = {"matchFields": [{"key": "metadata.name", "operator": "In", "values": [name]}]}
        manifest.pod["affinity"] = {"nodeAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": [{"weight": 100, "preference": preference}]}}
        namespace.apply_support()
        target.kubectl.run("create", "--filename=-", stdin=json.dumps(node_for_one_pod(name)))
        try:
            seconds = wait_for("the node", lambda: "not-ready" not in target.kubectl.run("get", "node", name, "--output=jsonpath={.spec.taints}"))
            namespace.apply(*manifest.resources)
            seconds += wait_for("a pod on the node", lambda: bool(pods_on(namespace, name)))
            seconds += wait_for("two ready pods", lambda: sum(pod.is_ready for pod in namespace.pods()) == 2, timeout_seconds=600)
            report.check(seconds <= REPLACEMENT_SECONDS_MAX, f"the replacement was ready {seconds:.0f} s after the node's last heartbeat")
        finally:
            target.kubectl.run("delete", "node", name)


def pods_on(namespace: Namespace, node: str) -> list[str]:
    return namespace.kubectl.run("get", "pods", f"--field-selector=spec.nodeName={node}", "--output=name").split()


def node_for_one_pod(name: str) -> Resource:
    capacity = {"cpu": "64", "memory": "256Gi", "pods": "1"}
    return {
        "apiVersion": "v1",
        "kind": "Node",
        "metadata": {"name": name, "labels": {"kubernetes.io/hostname": name}},
        "spec": {"taints": [DOOMED_TAINT]},
        "status": {"capacity": capacity, "allocatable": capacity, "conditions": [{"type": "Ready", "status": "True"}]},
    }
