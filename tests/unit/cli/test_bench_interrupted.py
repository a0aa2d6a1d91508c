"""``bench`` after an interruption, failed requests, or a closed terminal."""

from __future__ import annotations

import errno
import json
import os
import subprocess
import sys
from pathlib import Path

import pytest
from attrs import define, evolve, field
from twisted.internet.defer import Deferred, ensureDeferred, maybeDeferred

from minicloud.cli.load import DELETE_AFTER_INTERRUPT_S, Benchmark, Plan
from minicloud.cli.session import Session
from minicloud.client import ClientError
from tests.support.processes import PYTHON_M_CLOUDCTL, START_LIMIT_S, TOP, environment
from tests.support.scripted_servers import STEP_S, Network, silence
from tests.unit.cli.bench_server import Store
from tests.unit.cli.fake_node import fake_node
from tests.unit.cli.in_process import SERVER

END_LIMIT_S = DELETE_AFTER_INTERRUPT_S + 2 * STEP_S
PLAN = Plan("put", 4, 10, 20, 0.5, 80.0, "bench/x/", False)
TIMEOUT_S = 60.0
"""For each request: much longer than bench may take after Ctrl+C."""


@define
class Display:
    """Records the progress. After ``fail_at`` updates, the terminal is closed."""

    fail_at: int = sys.maxsize
    shown: list[str] = field(factory=list)

    def show(self, what: str, fraction: float, text: str) -> None:
        self.shown.append(what)
        if len(self.shown) >= self.fail_at:
            raise OSError(errno.EIO, "Input/output error")


@define
class Run:
    """A benchmark that runs on the clock of a network."""

    network: Network
    plan: Plan = PLAN
    display: Display = field(factory=Display)
    session: Session = field(init=False)
    benchmark: Benchmark = field(init=False)
    ended: Deferred[None] = field(init=False)

    def __attrs_post_init__(self) -> None:
        clock = self.network.clock
        self.session = Session(
            clock, lambda: self.network.client(SERVER, timeout_s=TIMEOUT_S), maybeDeferred, clock.seconds
        )
        self.benchmark = Benchmark(self.plan, self.session, self.display)
        self.ended = ensureDeferred(self.benchmark.run())

    def interrupt(self) -> Deferred[None]:
        """Begin to stop the reactor, and return the Deferred that it waits for."""
        ((end, arguments, _),) = self.network.clock.triggers["before"]["shutdown"]
        return end(*arguments)

    def advance_to(self, what: str) -> None:
        """Advance the clock until this appears, and a little more. Deleting takes no more than that one step."""
        while what not in self.display.shown:
            assert not self.ended.called, f"bench has ended, and {what!r} never appeared"
            self.network.advance(STEP_S)
        if what != "deleting keys":
            self.network.advance(STEP_S)


@pytest.fixture
def store(network: Network) -> Store:
    store = Store()
    network.serve(SERVER, always=store)
    return store


@pytest.mark.thorough
@pytest.mark.parametrize("fail_at", [1, 2, 4, 5])
def test_a_closed_terminal_does_not_stop_the_benchmark(network: Network, store: Store, fail_at: int) -> None:
    run = Run(network, display=Display(fail_at))
    network.result(run.ended)
    assert (store.keys, run.benchmark.keys_left) == ({}, 0)
    assert run.benchmark.total.latencies.count > 20
    assert len(run.display.shown) >= fail_at
    assert run.interrupt().called, "the reactor need not wait"


@pytest.mark.thorough
@pytest.mark.skipif(sys.platform == "win32", reason="needs a pseudo-terminal")
def test_bench_succeeds_if_its_real_terminal_is_closed(tmp_path: Path) -> None:
    import pty

    ours, theirs = pty.openpty()
    with fake_node() as server:
        command = [*PYTHON_M_CLOUDCTL, "bench", "mixed", "--duration", "2", "--keys", "100", "-o", "json", "-s", server]
        process = subprocess.Popen(
            command, cwd=TOP, env=environment(TERM="xterm"), stdout=subprocess.PIPE, stderr=theirs
        )
        os.close(theirs)
        shown = b""
        while b"per second" not in shown:
            shown += os.read(ours, 65536)
        os.close(ours)
        out, _nothing = process.communicate(timeout=START_LIMIT_S)
    assert (process.returncode, json.loads(out)["keys_left"]) == (0, 0)


@pytest.mark.thorough(but_first=1)
@pytest.mark.parametrize("what", ["writing keys", "mixed", "deleting keys"])
def test_after_ctrl_c_bench_ends_soon_even_if_the_cluster_hangs(network: Network, store: Store, what: str) -> None:
    run = Run(network, evolve(PLAN, workload="mixed", keys=100))
    run.advance_to(what)
    network.servers[SERVER].resource.always = silence
    network.advance(STEP_S)
    left = len(store.keys)
    assert left > 0
    began_s = network.clock.seconds()
    network.result(run.interrupt())
    assert network.clock.seconds() - began_s <= END_LIMIT_S
    assert network.result(run.ended) is None
    assert run.benchmark.keys_left >= left


def test_a_second_ctrl_c_ends_bench_at_once(network: Network, store: Store) -> None:
    run = Run(network)
    run.advance_to("put")
    network.servers[SERVER].resource.always = silence
    over = run.interrupt()
    network.advance(1.0)
    assert not over.called
    run.session.interrupted_twice.callback(None)
    assert over.called
    assert run.benchmark.keys_left >= len(store.keys) > 0


@pytest.mark.thorough(but_first=1)
@pytest.mark.parametrize("what", ["writing keys", "get", "deleting keys"])
def test_after_ctrl_c_all_keys_are_deleted(network: Network, store: Store, what: str) -> None:
    run = Run(network, evolve(PLAN, workload="get", keys=200))
    run.advance_to(what)
    assert store.keys
    network.result(run.interrupt(), within_s=END_LIMIT_S)
    assert (store.keys, run.benchmark.keys_left) == ({}, 0)


@pytest.mark.thorough
def test_the_results_before_ctrl_c_are_kept(network: Network, store: Store) -> None:
    run = Run(network, evolve(PLAN, seconds=2.0))
    run.advance_to("put")
    for _ in range(50):
        network.advance(STEP_S)
    network.result(run.interrupt())
    assert run.benchmark.total.latencies.count > 20
    assert run.benchmark.by_method["put"].errors == 0
    assert 0.5 <= run.benchmark.seconds < run.plan.seconds


@pytest.mark.thorough
@pytest.mark.parametrize("failing", [{1}, {2}, {1, 3}])
def test_failed_deletes_are_retried(network: Network, store: Store, failing: set[int]) -> None:
    store.fails = lambda method: method == "DELETE" and store.requests[method] in failing
    run = Run(network)
    network.result(run.ended)
    assert (store.keys, run.benchmark.keys_left) == ({}, 0)


def test_a_write_that_arrives_after_the_delete_is_deleted_too(network: Network, store: Store) -> None:
    def write_late(method: str) -> bool:
        if method == "DELETE" and store.requests[method] == 2:
            store.keys["bench%2Fx%2F0000003"] = b"late"
        return False

    store.fails = write_late
    store.keys["bench%2Fy%2F0000003"] = b"of another run"
    network.result(Run(network).ended)
    assert (list(store.keys), store.requests["DELETE"]) == (["bench%2Fy%2F0000003"], 3)


def test_if_all_deletes_fail_bench_tries_twice(network: Network, store: Store) -> None:
    store.fails = lambda method: method == "DELETE"
    run = Run(network)
    network.result(run.ended)
    assert store.requests["DELETE"] == 2
    assert run.benchmark.keys_left == len(store.keys) == PLAN.keys


@pytest.mark.parametrize("workload", ["get", "mixed"])
def test_after_a_failed_write_no_more_keys_are_written(network: Network, store: Store, workload: str) -> None:
    store.fails = lambda method: method == "PUT" and store.requests["PUT"] == 5
    run = Run(network, evolve(PLAN, workload=workload, keys=1000))
    with pytest.raises(ClientError, match="not today"):
        network.result(run.ended)
    assert store.requests["PUT"] < 5 + PLAN.connections, "the other connections had already sent theirs"
    assert store.keys == {}
