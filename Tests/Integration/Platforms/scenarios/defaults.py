"""Scenarios for workloads with Kubernetes' defaults, whose application takes two seconds to start.

Without probes, Kubernetes sends requests to pods that do not listen yet. These scenarios therefore check the sessions, but not the calls.
"""

from commands import pause, wait_for
from manifest import Manifest
from namespace import Namespace
from report import Report
from target import Target

from scenarios.application import DEPLOYMENT, STATEFUL_SET

START_SECONDS = 2
ROLLOUTS = 10
PAIRS_OF_ROLLOUTS = 3
SESSIONS_PER_ROLLOUT = 50
DNS_CACHE_SECONDS = 30


def use_defaults(manifest: Manifest, replicas: int) -> None:
    manifest.set_replicas(replicas)
    del manifest.peer_service["spec"]["publishNotReadyAddresses"]
    for setting in ["strategy", "minReadySeconds", "podManagementPolicy"]:
        manifest.workload["spec"].pop(setting, None)
    manifest.resources = [resource for resource in manifest.resources if resource["kind"] != "PodDisruptionBudget"]
    del manifest.pod["terminationGracePeriodSeconds"]
    del manifest.container["startupProbe"]
    del manifest.container["readinessProbe"]
    del manifest.container["lifecycle"]
    manifest.container["command"] = ["bash", "-c", f"sleep {START_SECONDS} && exec shop"]


def roll_out(namespace: Namespace, name: str) -> None:
    namespace.client.call("store", SESSIONS_PER_ROLLOUT)
    seconds = namespace.roll_out()
    outage_seconds = wait_for("the sessions", lambda: namespace.client.call("is_serving"))
    namespace.client.check_nothing_lost(f"{name}, {seconds:.0f} s, serving {outage_seconds:.0f} s later")


def with_uncached_dns(target: Target, report: Report, replicas: int) -> None:
    """Ten rollouts with a name server that has no cache, and then the stop of the last pod."""
    with Namespace(target, report, DEPLOYMENT) as namespace:
        use_defaults(namespace.manifest, replicas)
        namespace.manifest.use_uncached_dns(namespace.name)
        namespace.deploy()
        for number in range(1, ROLLOUTS + 1):
            roll_out(namespace, f"rollout {number}")
        logs = report.logs_that_contain("handOverTimeout")
        report.check(not logs, f"{len(logs)} pods blamed handOverTimeout")
        namespace.scale(1)
        report.note(f"the last pod, which had no successor, was gone after {namespace.scale(0):.0f} s")
        namespace.check_clean_exits()


def with_cached_dns(target: Target, report: Report, replicas: int) -> None:
    """Pairs of rollouts with the cluster's own name server. The second of each pair follows the first at once."""
    with Namespace(target, report, DEPLOYMENT) as namespace:
        use_defaults(namespace.manifest, replicas)
        namespace.deploy()
        roll_out_in_pairs(namespace)


def roll_out_in_pairs(namespace: Namespace) -> None:
    for number in range(1, PAIRS_OF_ROLLOUTS + 1):
        pause(DNS_CACHE_SECONDS)
        roll_out(namespace, f"pair {number}, first rollout")
        roll_out(namespace, f"pair {number}, second rollout")


def stateful_set(target: Target, report: Report, replicas: int) -> None:
    """The same pairs of rollouts for a StatefulSet."""
    with Namespace(target, report, STATEFUL_SET) as namespace:
        use_defaults(namespace.manifest, replicas)
        namespace.deploy()
        roll_out_in_pairs(namespace)


def scale_down_and_drain(target: Target, report: Report) -> None:
    """A Deployment shrinks from four pods to two and to one, and one of two pods is evicted. Evicting the only pod can lose the sessions."""
    with Namespace(target, report, DEPLOYMENT) as namespace:
        use_defaults(namespace.manifest, replicas=4)
        client = namespace.deploy()
        namespace.scale(2)
        client.check_nothing_lost("scaling down to 2")
        namespace.evict(namespace.pods()[:1])
        namespace.wait_for_cluster()
        client.check_nothing_lost("evicting 1 of 2 pods")
        namespace.scale(1)
        client.check_nothing_lost("scaling down to 1")

        pause(DNS_CACHE_SECONDS)
        namespace.evict(namespace.pods())
        lost, total = client.call("count_lost")
        report.note(f"evicting the only pod: {lost} of {total} values lost")
