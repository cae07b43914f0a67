"""A Kubernetes namespace of one scenario, with one workload and its client. Scenarios change nothing outside their namespace."""

import json
import secrets
import subprocess
from typing import Self

import client
from client import Client
from commands import ScenarioError, end, wait_for
from manifest import Manifest, Resource, read_resources
from pod_watch import RELEASE_ANNOTATION, Pod, PodWatch
from report import Report
from target import Target, make_secrets

CLIENT_LIFETIME_SECONDS = 3_600
STORED_VALUES = {"shop": 300, "peercache-node": 3_000}
# The shipped policy opens the admin port only to Prometheus, but the client reads the nodes' metrics.
CLIENT_POLICY = {
    "apiVersion": "networking.k8s.io/v1",
    "kind": "NetworkPolicy",
    "metadata": {"name": "client"},
    "spec": {
        "podSelector": {"matchLabels": {"peercache": "peer"}},
        "ingress": [{"ports": [{"port": 7601}], "from": [{"podSelector": {"matchLabels": {"peercache": "client"}}}]}],
    },
}


class Namespace:
    """Change `manifest` if necessary, and then call `deploy`."""

    def __init__(self, target: Target, report: Report, file: str) -> None:
        self.name = f"peercache-test-{secrets.token_hex(4)}"
        self.kubectl = target.kubectl.with_arguments("--namespace", self.name)
        self.manifest = Manifest(target, file)
        self._target = target
        self._report = report
        self._secrets = make_secrets()
        self._release = 0
        self._client_process: subprocess.Popen[str] | None = None

    def __enter__(self) -> Self:
        self.kubectl.run("create", "namespace", self.name)
        self._watch = PodWatch(self.kubectl, self._report.logs)
        return self

    def __exit__(self, *exception: object) -> None:
        self._watch.close()
        if self._client_process:
            end(self._client_process)
        try:
            (self._report.logs / "events").write_text(self.kubectl.run("events"))
        finally:
            self.kubectl.run("delete", "namespace", self.name, "--wait=false")

    def apply(self, *resources: Resource) -> None:
        self.kubectl.run("apply", "--filename=-", stdin=json.dumps({"apiVersion": "v1", "kind": "List", "items": resources}))

    def apply_support(self) -> None:
        """Creates everything that the workload and its client need."""
        (secret,) = read_resources(self._target, "secret.yaml")
        secret["stringData"] = {name: self._secrets[name] for name in secret["stringData"]}
        # Kubernetes refuses pods until it has created this account.
        wait_for("the service account", lambda: bool(self.kubectl.run("get", "serviceaccount", "default", "--ignore-not-found")))
        self.apply(secret, *read_resources(self._target, "network-policy.yaml"), CLIENT_POLICY, *self._client_resources())

    def deploy(self) -> Client:
        """Starts the workload, waits for its cluster, and stores the first values."""
        self.apply_support()
        self.apply(*self.manifest.resources)
        seconds = self.wait_for_pods()
        self.client = self._start_client()
        seconds += self.wait_for_cluster()
        self._report.note(f"{len(self.pods())} pods formed a cluster after {seconds:.0f} s")
        self.client.call("store", STORED_VALUES[self.manifest.program])
        return self.client

    def pods(self) -> list[Pod]:
        return self._watch.pods()

    def wait_for_pods(self) -> float:
        """Waits until the workload has exactly its pods, and all are ready. No container may crash meanwhile."""

        def is_settled() -> bool:
            pods = self.pods()
            for pod in pods:
                if pod.restart_count > 0:
                    raise ScenarioError(f"{pod.name} has restarted: {self.kubectl.run('logs', '--previous', '--tail=3', pod.name).strip()}")
            is_complete = len(pods) == self.manifest.workload["spec"]["replicas"]
            return is_complete and all(pod.is_ready and not pod.is_terminating and pod.release == self._release for pod in pods)

        # A rollout of the shipped Deployment takes about a minute for each pod.
        return wait_for("the pods", is_settled, timeout_seconds=600)

    def wait_for_cluster(self) -> float:
        return self.client.wait_for_cluster([pod.address for pod in self.pods()])

    def wait_for_deletion(self, pod: Pod) -> None:
        wait_for(f"the deletion of {pod.name}", lambda: all(other.uid != pod.uid for other in self.pods()))

    def roll_out(self) -> float:
        self._release += 1
        self.manifest.workload["spec"]["template"]["metadata"]["annotations"] = {RELEASE_ANNOTATION: str(self._release)}
        self.apply(self.manifest.workload)
        return self.wait_for_pods()

    def scale(self, replicas: int) -> float:
        self.manifest.set_replicas(replicas)
        self.apply(self.manifest.workload)
        return self.wait_for_pods()

    def evict(self, pods: list[Pod]) -> None:
        """Evicts the pods as fast as the disruption budget allows, like a drain of their machines."""
        for pod in pods:
            wait_for(f"the eviction of {pod.name}", lambda pod=pod: self._try_to_evict(pod))
        for pod in pods:
            self.wait_for_deletion(pod)
        self.wait_for_pods()

    def check_clean_exits(self) -> None:
        codes = [pod.exit_code for pod in self._watch.deleted_pods()]
        self._report.check(set(codes) == {0}, f"{codes.count(0)} of {len(codes)} stopped pods exited with 0 within their grace period")

    def _try_to_evict(self, pod: Pod) -> bool:
        eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod.name}}
        path = f"/api/v1/namespaces/{self.name}/pods/{pod.name}/eviction"
        try:
            self.kubectl.run("create", "--raw", path, "--filename=-", stdin=json.dumps(eviction))
        except ScenarioError as error:
            if "disruption budget" in str(error):
                return False
            raise
        return True

    def _client_resources(self) -> list[Resource]:
        sources = {file.name: file.read_text() for file in client.SOURCES.glob("*.py")}
        container = {
            "name": "client",
            "image": self._target.images["client"],
            "imagePullPolicy": "IfNotPresent",
            "command": ["python3", "-c", f"import time; time.sleep({CLIENT_LIFETIME_SECONDS})"],
            "volumeMounts": [{"name": "sources", "mountPath": client.MOUNT_PATH}],
            "securityContext": self.manifest.container["securityContext"],
            # Without a request, the client would get almost no CPU time on a busy node.
            "resources": {"requests": {"cpu": "10m"}},
        }
        pod = {
            "containers": [container],
            "volumes": [{"name": "sources", "configMap": {"name": "client"}}],
            "securityContext": self.manifest.pod["securityContext"],
            "automountServiceAccountToken": False,
            "restartPolicy": "Never",
            "terminationGracePeriodSeconds": 1,
        }
        return [
            {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "client"}, "data": sources},
            {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "client", "labels": {"peercache": "client"}}, "spec": pod},
        ]

    def _start_client(self) -> Client:
        service = self.manifest.client_service
        address = self.kubectl.run("get", "service", service["metadata"]["name"], "--output=jsonpath={.spec.clusterIP}")
        if self.manifest.program == "shop":
            arguments = ["shop", address, str(service["spec"]["ports"][0]["port"])]
        else:
            arguments = ["redis", address, self._secrets["redis-password"], self._secrets["admin-token"]]
        self.kubectl.run("wait", "--for=condition=Ready", "--timeout=240s", "pod/client")
        self._client_process = self.kubectl.start("exec", "--stdin", "client", "--", *client.COMMAND, *arguments)
        return Client(self._client_process, self._report)
