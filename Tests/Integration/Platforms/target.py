"""The cluster on which the scenarios run."""

import secrets
from dataclasses import dataclass
from pathlib import Path

from commands import Tool

REPOSITORY = Path(__file__).resolve().parents[3]
DEPLOYMENT_FILES = Path("Examples/Deployment")


@dataclass(frozen=True)
class LocalNode:
    """The machine of the local cluster."""

    shell: Tool
    # A copy of the repository, as this process and the node see it.
    source: Path
    source_on_node: Path


@dataclass(frozen=True)
class Target:
    kubectl: Tool
    # The image to use for each name in the manifests, and for `client`.
    images: dict[str, str]
    # None for a user's own cluster.
    node: LocalNode | None

    def local_node(self) -> LocalNode:
        assert self.node, "the catalog marks the scenarios that need the local cluster"
        return self.node


def make_secrets() -> dict[str, str]:
    return {name: secrets.token_hex(32) for name in ["secret", "admin-token", "redis-password"]}
