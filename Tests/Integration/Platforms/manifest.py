"""A shipped manifest, and the changes that scenarios make to it."""

import json
from typing import Any

from target import DEPLOYMENT_FILES, REPOSITORY, Target

Resource = dict[str, Any]

# The local node has few cores, and several scenarios can share it. The limits stay as shipped.
LOCAL_REQUESTS = {"cpu": "10m", "memory": "64Mi"}
# This is the second name server of `local-cluster`.
UNCACHED_DNS_ADDRESS = "10.245.0.1"
# With its default of 20,000 products, a debug build of the shop would spend most of a rollout on filling its database.
PRODUCT_COUNT = 100


def parse_json_sequence(text: str) -> list[Resource]:
    resources = []
    text = text.strip()
    while text:
        resource, length = json.JSONDecoder().raw_decode(text)
        resources.append(resource)
        text = text[length:].strip()
    return resources


def read_resources(target: Target, file: str) -> list[Resource]:
    text = (REPOSITORY / DEPLOYMENT_FILES / "kubernetes" / file).read_text()
    resources = parse_json_sequence(target.kubectl.run("create", "--dry-run=client", "--output=json", "--filename=-", stdin=text))
    for resource in resources:
        # kubectl has filled in the context's namespace.
        resource["metadata"].pop("namespace", None)
    return resources


class Manifest:
    def __init__(self, target: Target, file: str) -> None:
        self.resources = read_resources(target, file)
        services = [resource for resource in self.resources if resource["kind"] == "Service"]
        (self.peer_service,) = [service for service in services if service["spec"].get("clusterIP") == "None"]
        (self.client_service,) = [service for service in services if service is not self.peer_service]
        (self.workload,) = [resource for resource in self.resources if resource["kind"] in ("Deployment", "StatefulSet")]
        self.pod: Resource = self.workload["spec"]["template"]["spec"]
        (self.container,) = self.pod["containers"]

        self.program: str = self.container["image"]
        self.container["image"] = target.images[self.program]
        if self.program == "shop":
            self.set_variable("SHOP_PRODUCTS", str(PRODUCT_COUNT))
        if target.node:
            self.container["imagePullPolicy"] = "Never"
            self.container["resources"]["requests"] = LOCAL_REQUESTS

    def set_replicas(self, count: int) -> None:
        self.workload["spec"]["replicas"] = count

    def set_variable(self, name: str, value: str) -> None:
        self.container["env"].append({"name": name, "value": value})

    def disable_ipv6(self) -> None:
        self.pod["securityContext"]["sysctls"] = [{"name": "net.ipv6.conf.all.disable_ipv6", "value": "1"}]

    def use_uncached_dns(self, namespace: str) -> None:
        self.pod["dnsPolicy"] = "None"
        self.pod["dnsConfig"] = {
            "nameservers": [UNCACHED_DNS_ADDRESS],
            "searches": [f"{namespace}.svc.cluster.local", "svc.cluster.local", "cluster.local"],
            "options": [{"name": "ndots", "value": "5"}],
        }
