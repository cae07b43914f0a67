"""The list of scenarios, and what each one needs."""

from collections.abc import Callable
from dataclasses import dataclass
from enum import Enum
from functools import partial

from report import Report
from scenarios import application, defaults, docker, failures, nodes
from scenarios.application import DEPLOYMENT, STATEFUL_SET
from target import Target


class Needs(Enum):
    LOCAL_DOCKER = "local Docker"
    # The scenario needs access to the node, or a setting of the local cluster.
    LOCAL_KUBERNETES = "local Kubernetes"
    KUBERNETES = "any Kubernetes"


@dataclass(frozen=True)
class Scenario:
    needs: Needs
    play: Callable[[Target, Report], None]

    def description(self) -> str:
        function = self.play.func if isinstance(self.play, partial) else self.play
        return function.__doc__ or ""


PLAIN_SIZES = [1, 2, 4]

SCENARIOS = {
    "compose": Scenario(Needs.LOCAL_DOCKER, docker.cluster),
    "compose-update": Scenario(Needs.LOCAL_DOCKER, docker.update),
    "compose-application": Scenario(Needs.LOCAL_DOCKER, docker.documented_application),
    "large-values-1": Scenario(Needs.LOCAL_DOCKER, partial(docker.large_values, node_count=1)),
    "large-values-5": Scenario(Needs.LOCAL_DOCKER, partial(docker.large_values, node_count=5)),
    "early-stop": Scenario(Needs.LOCAL_DOCKER, docker.early_stop),
    "statefulset": Scenario(Needs.KUBERNETES, partial(application.rollout, file=STATEFUL_SET)),
    "statefulset-scaling": Scenario(Needs.KUBERNETES, partial(application.scaling, file=STATEFUL_SET)),
    "statefulset-of-two": Scenario(Needs.KUBERNETES, application.two_pods),
    "statefulset-without-probe": Scenario(Needs.KUBERNETES, application.without_startup_probe),
    "statefulset-cpu-limit": Scenario(Needs.KUBERNETES, application.cpu_limit),
    "statefulset-without-ipv6": Scenario(Needs.LOCAL_KUBERNETES, application.without_ipv6),
    "deployment": Scenario(Needs.KUBERNETES, partial(application.rollout, file=DEPLOYMENT)),
    "deployment-scaling": Scenario(Needs.KUBERNETES, partial(application.scaling, file=DEPLOYMENT)),
    "deployment-crash-loop": Scenario(Needs.KUBERNETES, failures.crash_loop),
    "deployment-lost-node": Scenario(Needs.LOCAL_KUBERNETES, failures.lost_node),
    **{f"plain-{size}": Scenario(Needs.LOCAL_KUBERNETES, partial(defaults.with_uncached_dns, replicas=size)) for size in PLAIN_SIZES},
    **{f"plain-cached-{size}": Scenario(Needs.KUBERNETES, partial(defaults.with_cached_dns, replicas=size)) for size in PLAIN_SIZES},
    **{f"plain-statefulset-{size}": Scenario(Needs.KUBERNETES, partial(defaults.stateful_set, replicas=size)) for size in [2, 3]},
    "plain-drain": Scenario(Needs.KUBERNETES, defaults.scale_down_and_drain),
    "nodes": Scenario(Needs.KUBERNETES, nodes.rollout),
    "nodes-without-ipv6": Scenario(Needs.LOCAL_KUBERNETES, nodes.without_ipv6),
    "nodes-tls": Scenario(Needs.KUBERNETES, nodes.with_certificates),
    "nodes-single-copy": Scenario(Needs.KUBERNETES, nodes.single_copy),
    "nodes-hung": Scenario(Needs.LOCAL_KUBERNETES, nodes.hung_node),
    "nodes-lost": Scenario(Needs.LOCAL_KUBERNETES, nodes.lost_node),
}
