"""The clusters that are flooded, and the results."""

from __future__ import annotations

import multiprocessing
import sys
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ProcessPoolExecutor
from functools import partial
from pathlib import Path

from attrs import frozen

from tests.floods.checks import FloodedCluster, SteadyClient, memory_mb
from tests.floods.floods import FLOODS, GREEDY, flood
from tests.floods.neighbours import (
    ADMINISTRATOR,
    GROWTH_LIMIT_MB,
    STORE_BYTES,
    Neighbour,
    leak_all_sessions,
    new_token,
    stop_the_greedy,
)
from tests.support.certificates import Authority
from tests.support.cluster import Cluster, cluster_in
from tests.support.plain_http import Connection, Request
from tests.support.processes import TWISTD

ITEMS = 1000
ITEM_BYTES = 1000
"""A listing of all these keys has a megabyte."""

STEADY_HOST = "127.0.1.1" if sys.platform == "linux" else None
"""The address of the steady clients that have no token. A node tells such clients apart only by their address.

The followers forward the flood's writes from 127.0.0.1. The leader would take a steady client at that address for a part of them.
"""


@frozen
class FloodSetup:
    """A cluster and the floods for it."""

    name: str
    open_files: int
    floods: tuple[str, ...]
    tls: bool = False
    has_tokens: bool = False


SETUPS = (
    FloodSetup("1,024 open files", 1024, tuple(name for name in FLOODS if name != GREEDY)),
    FloodSetup("256 open files", 256, ("silent connections", "busy clients", "silent peers")),
    FloodSetup("TLS", 1024, ("silent connections", "half headers"), tls=True),
    FloodSetup("tokens", 1024, (GREEDY,), has_tokens=True),
)


@frozen
class FloodResult:
    """The result of a flood."""

    setup: str
    flood: str
    connections: int
    """The number of connections that the flood made."""
    retries: int
    """The number of retries of the steady clients."""
    slowest_check_s: float
    peak_mb: float
    after_mb: float
    failures: list[str]

    def __str__(self) -> str:
        """Return a row of the table."""
        verdict = "; ".join(self.failures[:3]) or "ok"
        return (
            f"{self.setup:17} {self.flood:19} {self.connections:11} {self.retries:7} {self.slowest_check_s * 1000:7.0f} ms "
            f"{self.peak_mb:6.0f} MB {self.after_mb:6.0f} MB  {verdict}"
        )


def attack(folder: Path, setup: FloodSetup, floods: Sequence[str], seconds: float) -> Iterator[FloodResult]:
    """Start a cluster, and run the floods one after another."""
    command = ("sh", "-c", f'ulimit -n {setup.open_files} && exec "$@"', "sh", *TWISTD)
    keys: dict[str, object] = {"snapshot_entries": 500, "snapshot_trailing_entries": 100}  # to open new files often
    keys["cluster_secret"] = "the flood does not know it"
    if setup.tls:
        authority = Authority(folder)
        cert, key = authority.issue("node")
        keys["tls"] = {"cert": str(cert), "key": str(key), "ca": str(authority.file)}
    if setup.has_tokens:
        keys |= {"auth_token": ADMINISTRATOR, "auth_reads": True, "max_store_bytes": STORE_BYTES}
    with cluster_in(folder, command=command, **keys) as cluster:
        if not setup.has_tokens:
            fill(cluster)
        before_mb = memory_mb(cluster)
        for name in floods:
            yield run_flood(cluster, setup, name, seconds, before_mb)


def fill(cluster: Cluster) -> None:
    """Write keys for the listings."""
    leader = cluster.members[cluster.leader()]
    connection = Connection(leader.http_port, https=leader.https)
    connection.ask_all(Request("PUT", f"/kv/item/{number}", b"x" * ITEM_BYTES) for number in range(ITEMS))
    connection.close()
    for member in cluster.up:
        assert member.ask("GET", "/kv?limit=1000").status == 200


def run_flood(
    cluster: Cluster, setup: FloodSetup, name: str, seconds: float, before_mb: dict[str, float]
) -> FloodResult:
    """Flood a cluster and check it."""
    token = ""
    options = {"make_client": partial(SteadyClient, source_host=STEADY_HOST)}
    if setup.has_tokens:
        token, other = (new_token(cluster, each) for each in ("greedy", "other"))
        leak_all_sessions(cluster, token)
        options = {"make_client": partial(Neighbour, other), "memory_limit_mb": GROWTH_LIMIT_MB}
    flooded = FloodedCluster(cluster, before_mb, **options)
    ports = [member.raft_port if FLOODS[name].is_for_peers else member.http_port for member in cluster.up]
    peak_mb = 0.0
    with ProcessPoolExecutor(1, multiprocessing.get_context("spawn")) as pool:
        flooding = pool.submit(flood, name, ports, seconds, token)
        while not flooding.done():
            peak_mb = max(peak_mb, flooded.growth_mb())
            time.sleep(0.2)
    failures = flooded.finish()
    if setup.has_tokens:
        failures += stop_the_greedy(cluster)
    if not flooding.result():
        failures.append("the flood made no connection")
    return FloodResult(
        setup.name,
        name,
        flooding.result(),
        sum(client.retries for client in flooded.clients),
        flooded.slowest_check_s,
        peak_mb,
        flooded.growth_mb(),
        failures,
    )
