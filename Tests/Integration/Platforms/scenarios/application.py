"""Scenarios for the manifests of an application whose pods are the peers."""

from namespace import Namespace
from report import Report
from target import Target

DEPLOYMENT = "application.yaml"
STATEFUL_SET = "stateful-application.yaml"
ROLLOUTS_WITHOUT_PROBE = 8


def rollout(target: Target, report: Report, file: str) -> None:
    """One rollout under load."""
    with Namespace(target, report, file) as namespace:
        namespace.deploy()
        roll_out_under_load(namespace)


def roll_out_under_load(namespace: Namespace) -> None:
    with namespace.client.under_load("rollout"):
        namespace.roll_out()
    namespace.check_clean_exits()


def scaling(target: Target, report: Report, file: str) -> None:
    """Scaling up, evicting every pod, and scaling down to two and to one, under load."""
    with Namespace(target, report, file) as namespace:
        client = namespace.deploy()
        with client.under_load("scaling up to 5"):
            namespace.scale(5)
        with client.under_load("evicting all pods"):
            namespace.evict(namespace.pods())
        for replicas in [2, 1]:
            with client.under_load(f"scaling down to {replicas}"):
                namespace.scale(replicas)
        namespace.check_clean_exits()


def two_pods(target: Target, report: Report) -> None:
    """A StatefulSet of two keeps its sessions in a rollout and in evictions. Deleting both pods at once loses them."""
    with Namespace(target, report, STATEFUL_SET) as namespace:
        namespace.manifest.set_replicas(2)
        client = namespace.deploy()
        with client.under_load("rollout"):
            namespace.roll_out()
        with client.under_load("evicting all pods"):
            namespace.evict(namespace.pods())

        namespace.kubectl.run("delete", "pods", "--selector=peercache=peer")
        namespace.wait_for_pods()
        namespace.wait_for_cluster()
        lost, total = client.call("count_lost")
        report.note(f"deleting all pods: {lost} of {total} values lost")
        namespace.check_clean_exits()
        # No timeout would have saved these values.
        logs = report.logs_that_contain("handOverTimeout")
        report.check(not logs, f"{len(logs)} pods blamed handOverTimeout")


def without_startup_probe(target: Target, report: Report) -> None:
    """Rollouts of a StatefulSet that does not wait for its peers' readiness."""
    with Namespace(target, report, STATEFUL_SET) as namespace:
        del namespace.manifest.container["startupProbe"]
        client = namespace.deploy()
        for number in range(1, ROLLOUTS_WITHOUT_PROBE + 1):
            with client.under_load(f"rollout {number}"):
                namespace.roll_out()
                namespace.wait_for_cluster()
        namespace.check_clean_exits()


def cpu_limit(target: Target, report: Report) -> None:
    """A rollout of a StatefulSet whose pods are limited to a tenth of a core. It needs a release build."""
    with Namespace(target, report, STATEFUL_SET) as namespace:
        resources = namespace.manifest.container["resources"]
        resources["limits"]["cpu"] = "100m"
        resources["requests"] = resources["requests"] | {"cpu": "100m"}
        namespace.deploy()
        roll_out_under_load(namespace)


def without_ipv6(target: Target, report: Report) -> None:
    """A rollout of application pods that have no IPv6 address."""
    with Namespace(target, report, STATEFUL_SET) as namespace:
        namespace.manifest.disable_ipv6()
        namespace.deploy()
        roll_out_under_load(namespace)
