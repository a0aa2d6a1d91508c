"""Time does not depend on the wall clock, and goes on while the machine sleeps."""

import os
import sys
import time
from pathlib import Path
from typing import Any

import pytest
from twisted.internet.base import ReactorBase

from minicloud.common.system import clock
from minicloud.common.system.clock import make_monotonic
from tests.support.cluster import HELD_TTL_S, Node, nodes_in
from tests.support.processes import CLOUDCTL, TOP, begin


class NeverWaitingReactor(ReactorBase):
    """A real reactor that never waits. Tests set its clocks."""

    def installWaker(self) -> None:
        pass

    def run_due_calls(self) -> None:
        self.runUntilCurrent()


class ManualClock:
    def __init__(self, now: float) -> None:
        self.now = now

    def __call__(self) -> float:
        return self.now


def test_a_step_of_the_wall_clock_does_not_affect_timers() -> None:
    reactor, wall, monotonic = NeverWaitingReactor(), ManualClock(1_000_000.0), ManualClock(5.0)
    vars(reactor)["seconds"] = wall
    make_monotonic(reactor, monotonic)
    fired: list[str] = []
    reactor.callLater(10, fired.append, "due")
    wall.now += 3600
    reactor.run_due_calls()
    assert fired == []
    wall.now -= 7200
    monotonic.now += 9.5
    reactor.run_due_calls()
    assert fired == []
    assert reactor.timeout() == 0.5
    monotonic.now += 0.5
    reactor.run_due_calls()
    assert fired == ["due"]


def test_existing_timers_keep_their_remaining_time() -> None:
    for monotonic_start in (5.0, 9_000_000.0):
        reactor, wall, monotonic = NeverWaitingReactor(), ManualClock(1_000_000.0), ManualClock(monotonic_start)
        vars(reactor)["seconds"] = wall
        fired: list[str] = []
        reactor.callLater(10, fired.append, "later")
        reactor.callLater(2, fired.append, "soon")
        late = reactor.callLater(1, fired.append, "moved")
        wall.now += 1.5
        make_monotonic(reactor, monotonic)
        late.reset(20)
        monotonic.now += 0.4
        reactor.run_due_calls()
        assert fired == []
        monotonic.now += 0.2
        reactor.run_due_calls()
        assert fired == ["soon"]
        monotonic.now += 8
        reactor.run_due_calls()
        assert fired == ["soon", "later"]
        monotonic.now += 20
        reactor.run_due_calls()
        assert fired == ["soon", "later", "moved"]


WALL_CLOCK_THAT_STEPS = """
import os
import sys
import time

now = time.time
time.time = lambda: now() + (float(open("step").read()) if os.path.exists("step") else 0.0)
"""


@pytest.mark.skipif(sys.platform != "linux", reason="other systems name their clocks differently")
def test_time_goes_on_while_the_machine_sleeps(monkeypatch: pytest.MonkeyPatch) -> None:
    slept_for_an_hour = {time.CLOCK_MONOTONIC: 5.0, time.CLOCK_BOOTTIME: 3605.0}
    monkeypatch.setattr(time, "clock_gettime", slept_for_an_hour.__getitem__)
    assert clock._find_clock()() == 3605.0


def test_the_clock_measures_milliseconds() -> None:
    """With a clock that advances in steps of 16 ms, keys could expire early."""
    steps_s = []
    for _ in range(20):
        began_s = clock.monotonic()
        while (now_s := clock.monotonic()) == began_s:
            pass
        steps_s.append(now_s - began_s)
    assert min(steps_s) < 0.001


def renewals(node: Node, held: dict[str, Any]) -> int:
    """Return how often the lock was renewed since. Fails if it was lost."""
    now = node.json("/kv/deploy?format=json")
    assert now.get("create_revision") == held["create_revision"], now
    return now["version"] - held["version"]


@pytest.mark.thorough
def test_cloudctl_keeps_its_lock_when_the_wall_clock_is_set_back(tmp_path: Path) -> None:
    (tmp_path / "sitecustomize.py").write_text(WALL_CLOCK_THAT_STEPS)
    with nodes_in(tmp_path) as nodes:
        node = nodes.add("n", bootstrap_expect=1).start().wait_ready()
        command = [*CLOUDCTL, "lock", "deploy", "--ttl", f"{HELD_TTL_S}s", "--", "sleep", "300"]
        path = os.pathsep.join([str(tmp_path), str(TOP)])
        holder = begin(command, tmp_path, None, None, PYTHONPATH=path, MINICLOUD_SERVER=f"127.0.0.1:{node.http_port}")
        try:
            node.wait_for("/kv/deploy")
            (tmp_path / "step").write_text("-3600")
            held = node.json("/kv/deploy?format=json")
            node.wait_until(lambda: renewals(node, held) >= 3, "the lock is renewed")
            assert holder.poll() is None
        finally:
            holder.terminate()
            holder.wait(10)


@pytest.mark.thorough
@pytest.mark.parametrize("step_s", [3600, -3600])
def test_a_node_keeps_working_when_the_wall_clock_steps_by_an_hour(tmp_path: Path, step_s: int) -> None:
    (tmp_path / "sitecustomize.py").write_text(WALL_CLOCK_THAT_STEPS)
    with nodes_in(tmp_path) as nodes:
        path = os.pathsep.join([str(tmp_path), str(TOP)])
        node = nodes.add("n", bootstrap_expect=1).start(PYTHONPATH=path).wait_ready()
        before = node.status()
        (tmp_path / "step").write_text(str(step_s))
        node.put("a", b"b")
        after = node.status()
        assert after["term"] == before["term"]
        assert 0 <= after["uptime_seconds"] - before["uptime_seconds"] < 60
