"""Scenarios in which instances start and stop as planned."""

import socket

from cluster import CALLS_PER_SECOND, Cluster

SECONDS = 30
ROLLING_KEYS = 200_000


def deploy(cluster: Cluster, size: int, added: int = 0, stopped: int = 0, seconds: int = SECONDS) -> None:
    old = cluster.boot(size)
    if added:
        cluster.add(added)
    if stopped:
        cluster.stop(*old[:stopped])
    cluster.wait_until_second(seconds)


def rolling(cluster: Cluster) -> None:
    for old in cluster.boot(3, keys=ROLLING_KEYS):
        cluster.add()
        cluster.stop(old)
    cluster.wait(seconds=3)
    cluster.wait_until_second(SECONDS)
    missing = cluster.instances[-1].ask("missing", ROLLING_KEYS)
    cluster.report.expect(missing == "0", f"keys missing: {missing}")


def list_dead_address(cluster: Cluster) -> socket.socket:
    """Adds an address to discovery that accepts connections and never answers."""
    host = cluster.list_new_host()
    return socket.create_server(cluster.network.endpoint(host))


def start_with_dead_address(cluster: Cluster) -> None:
    """An established instance could be running at the address, so the new ones serve only once discovery has dropped it."""
    dead_host = cluster.list_new_host()
    with socket.create_server(cluster.network.endpoint(dead_host)):
        cluster.set_load(CALLS_PER_SECOND)
        cluster.add(2, timeout=5)
        cluster.report.expect(not cluster.serving(), "an instance serves although a listed address is silent")
        cluster.unlist(dead_host)
        cluster.wait_until_second(SECONDS)


def join_with_dead_address(cluster: Cluster) -> None:
    cluster.boot(2)
    with list_dead_address(cluster):
        # A joiner trusts members that are ten seconds old. The warm-up covers the rest of that time.
        cluster.wait(seconds=7)
        cluster.add()
        cluster.wait_until_second(SECONDS)
