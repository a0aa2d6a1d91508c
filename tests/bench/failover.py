"""The time without acknowledged writes after the loss of a leader."""

from __future__ import annotations

import contextlib
import http.client
import signal
import threading
import time
from collections.abc import Callable
from statistics import median_low

from attrs import define, field

from tests.bench.run import Run, print_head, print_row
from tests.support.cluster import NAMES, Cluster, cluster_in
from tests.support.processes import TWISTD

SILENCES = 5
"""The most times that the leader is frozen. Few, because each takes a whole election timeout."""

WRITES_BEFORE = 20
"""The number of writes right before the loss, so that the cluster is busy."""

ATTEMPT_INTERVAL_S = 0.002
"""Between two attempts to write to a node, in seconds. It limits the precision of the result."""

ATTEMPT_TIMEOUT_S = 5.0
RESPONSE_TIMEOUT_S = 30.0


@define
class Measured(Cluster):
    """A cluster with a record of its acknowledged writes."""

    acknowledged: dict[str, bytes] = field(factory=dict)

    def count_lost_writes(self) -> int:
        """Return the number of acknowledged writes that are lost."""
        leader = self.members[self.leader()]
        return sum(leader.ask("GET", f"/kv/{key}").body != value for key, value in self.acknowledged.items())


def measure_failover(run: Run) -> None:
    """the time from the loss of the leader to the next acknowledged write"""
    with cluster_in(run.new_folder(), Measured, TWISTD) as cluster:
        losses = [("is killed", run.failovers, cluster.kill, cluster.start)]
        if hasattr(signal, "SIGSTOP"):  # A frozen process keeps its connections open.
            losses.append(("freezes", min(run.failovers, SILENCES), cluster.freeze, cluster.thaw))
        print_head("if the leader", "times", "time to the next acknowledged write: median", "worst")
        for what, times, lose, restore in losses:
            outages_ms = [_outage_ms(cluster, f"{lose.__name__}-{n}", lose, restore) for n in range(times)]
            print_row(what, times, f"{median_low(outages_ms):.0f} ms", f"{max(outages_ms):.0f} ms")
        lost = cluster.count_lost_writes()
        assert not lost, f"{lost} of {len(cluster.acknowledged)} acknowledged writes are lost"


def _outage_ms(cluster: Measured, name: str, lose: Callable[[str], None], restore: Callable[[str], None]) -> float:
    leader = cluster.leader()
    survivors = cluster.others(leader)
    _write_some(cluster, leader, name)
    lost_at = time.monotonic()
    lose(leader)
    acknowledged_at = _next_acknowledged_write(cluster, survivors, name)
    restore(leader)
    cluster.wait_voters(*NAMES)
    cluster.wait_ready()
    cluster.wait_caught_up()
    return (acknowledged_at - lost_at) * 1000


def _write_some(cluster: Measured, leader: str, name: str) -> None:
    connection = http.client.HTTPConnection("127.0.0.1", cluster.members[leader].http_port, timeout=ATTEMPT_TIMEOUT_S)
    with contextlib.closing(connection):
        for number in range(WRITES_BEFORE):
            _write(cluster, connection, f"{name}-before-{number}")


def _write(cluster: Measured, connection: http.client.HTTPConnection, key: str) -> bool:
    value = key.encode("ascii")
    connection.request("PUT", f"/kv/{key}?redirect", value)
    response = connection.getresponse()
    response.read()
    if response.status == 200:
        cluster.acknowledged[key] = value
    return response.status == 200


def _next_acknowledged_write(cluster: Measured, survivors: list[str], name: str) -> float:
    """Write to all survivors until one acknowledges a write. Returns the time of that."""
    acknowledged: list[float] = []
    done = threading.Event()

    def keep_writing(node: str) -> None:
        deadline = time.monotonic() + RESPONSE_TIMEOUT_S
        connection = http.client.HTTPConnection("127.0.0.1", cluster.members[node].http_port, timeout=ATTEMPT_TIMEOUT_S)
        with contextlib.closing(connection):
            while not done.is_set() and time.monotonic() < deadline:
                with contextlib.suppress(OSError):
                    if _write(cluster, connection, f"{name}-after-{node}"):
                        acknowledged.append(time.monotonic())
                        break
                done.wait(ATTEMPT_INTERVAL_S)
        done.set()

    threads = [threading.Thread(target=keep_writing, args=(node,)) for node in survivors]
    for thread in threads:
        thread.start()
    try:
        for thread in threads:
            thread.join()
    finally:
        done.set()  # also after Ctrl+C
    assert acknowledged, f"no write was acknowledged within {RESPONSE_TIMEOUT_S:.0f} s after the loss of the leader"
    return min(acknowledged)
