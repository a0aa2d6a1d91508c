"""The time without acknowledged writes after the loss of a leader."""

from __future__ import annotations

import contextlib
import http.client
import os
import signal
import threading
import time
from collections.abc import Callable
from functools import partial
from statistics import median_low

from attrs import define, evolve, field

from tests.bench.peers import Consul, Etcd, consul_in, etcd_in
from tests.bench.run import BenchmarkRun, Minicloud, print_head, print_row
from tests.support.cluster import NAMES, Cluster, cluster_in, wait_for
from tests.support.processes import TWISTD

SILENCES = 5
"""The most times that the leader is frozen. Few, because each takes a whole election timeout."""

WRITES_BEFORE = 20
"""The number of writes right before the loss, so that the cluster is busy."""

ATTEMPT_INTERVAL_S = 0.002
"""Between two attempts to write to a node, in seconds. It limits the precision of the result."""

ATTEMPT_TIMEOUT_S = 5.0
RESPONSE_TIMEOUT_S = 30.0

PATIENCE_S = 300.0
"""The timeout of a patient client. It only ends a benchmark that hangs."""


@define
class Measured(Cluster):
    """A cluster with a record of its acknowledged writes."""

    acknowledged: dict[str, bytes] = field(factory=dict)

    def count_lost_writes(self) -> int:
        """Return the number of acknowledged writes that are lost."""
        leader = self.members[self.leader()]
        return sum(leader.ask("GET", f"/kv/{key}").body != value for key, value in self.acknowledged.items())


def measure_failover(run: BenchmarkRun) -> None:
    """the time from the loss of the leader to the next acknowledged write"""
    with cluster_in(run.new_folder(), Measured, TWISTD) as cluster:
        losses = [("is killed", run.failovers, cluster.kill, cluster.start)]
        if hasattr(signal, "SIGSTOP"):  # A frozen process keeps its connections open.
            losses.append(("freezes", min(run.failovers, SILENCES), cluster.freeze, cluster.thaw))
        print_head("if the leader", "times", "time to the next acknowledged write: median", "worst")
        for what, times, lose, restore in losses:
            outages_ms = [_outage_ms(cluster, f"{lose.__name__}-{n}", lose, restore) for n in range(times)]
            _print_outages(what, outages_ms)
        lost = cluster.count_lost_writes()
        assert not lost, f"{lost} of {len(cluster.acknowledged)} acknowledged writes are lost"
    if hasattr(signal, "SIGSTOP"):
        _measure_patient_clients(run)


def _measure_patient_clients(run: BenchmarkRun) -> None:
    """Add a row for each system, in which a client without a timeout writes through a follower."""
    with contextlib.ExitStack() as stack:
        writes = [(each, ("PUT", "/kv/key", b"value")) for each in stack.enter_context(run.versions())]
        if run.peers:
            etcd = stack.enter_context(etcd_in(run.new_folder()))
            consul = stack.enter_context(consul_in(run.new_folder()))
            gateway = evolve(etcd, name=etcd.name.replace("gRPC", "HTTP"))
            writes.append((gateway, ("POST", "/v3/kv/put", b'{"key":"a2V5","value":"dmFsdWU="}')))
            writes.append((consul, ("PUT", "/v1/kv/key", b"value")))
        outages = run.alternate({system.name: partial(_patient_outage_ms, system, write) for system, write in writes})
    for name, outages_ms in outages.items():
        _print_outages(f"freezes, and a patient client writes through a follower of {name}", outages_ms)


def _patient_outage_ms(system: Minicloud | Etcd | Consul, write: tuple[str, str, bytes]) -> float:
    def write_until_acknowledged(port: int) -> None:
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=PATIENCE_S)) as connection:

            def is_acknowledged() -> bool:
                connection.request(*write)
                response = connection.getresponse()
                response.read()
                return response.status == 200

            wait_for(is_acknowledged, "a write is acknowledged", PATIENCE_S, ATTEMPT_INTERVAL_S)

    leader = system.leader()
    follower = system.follower()
    for _ in range(WRITES_BEFORE):
        write_until_acknowledged(follower)
    lost_at = time.monotonic()
    os.kill(system.pids[leader], signal.SIGSTOP)
    try:
        os.waitpid(system.pids[leader], os.WUNTRACED)  # Until all its threads have stopped.
        write_until_acknowledged(follower)
        outage_ms = (time.monotonic() - lost_at) * 1000
    finally:
        os.kill(system.pids[leader], signal.SIGCONT)
    write_until_acknowledged(leader)
    return outage_ms


def _print_outages(what: str, outages_ms: list[float]) -> None:
    print_row(what, len(outages_ms), f"{median_low(outages_ms):.0f} ms", f"{max(outages_ms):.0f} ms")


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
