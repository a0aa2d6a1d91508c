"""Runs with programs, in which a rare order of events is certain. The table of planted bugs refers to them."""

from __future__ import annotations

from random import Random

from tests.sim import kept
from tests.sim.plan import Fault, Plan, Request
from tests.sim.programs.plan import QUICK_TIMERS, SLOW_TIMERS, stuck_restore, stuck_writes
from tests.sim.run import run_plan
from tests.sim.settings import SimSettings

HOST_PICKS = (0.0, 0.4, 0.8)
"""One for each host."""


def _run(faults: list[Fault], requests: list[Request], length_s: float) -> None:
    settings = SimSettings(has_programs=True, all_operations=True, **QUICK_TIMERS)
    _check(Plan(1, settings, tuple(faults), tuple(requests), length_s))


def _check(plan: Plan) -> None:
    result = run_plan(plan)
    assert result.violation == "", f"{result.violation}: {result.detail}"


def hold_leases_while_cut_off() -> None:
    """No response reaches the programs any more, and no renewal the cluster. They must give up before their leases expire."""
    leases = [
        Request(0.1, "lease", "k0", pick, ttl_ms=1000, amount=number) for number in range(3) for pick in HOST_PICKS
    ]
    cuts = [
        Fault(at_s=0.2, kind="cut_program", pick=pick, for_s=2.0, amount=amount)
        for pick in HOST_PICKS
        for amount in range(8)
    ]
    _run(cuts, leases, 2.2)


def read_while_a_node_hangs() -> None:
    """The two other nodes are healthy, so a program with enough time must get its key, whichever it asks first."""
    reads = [Request(2.0, "get", "k0", pick) for pick in HOST_PICKS]
    for node_pick in (0.5005, 0.5015, 0.5025):
        _run([Fault(at_s=0.1, kind="stop", pick=node_pick, for_s=12.5, amount=0.5)], reads, 12.6)


def read_from_a_lagging_follower_with_consul() -> None:
    """Programs ask all nodes for a key that keeps changing, while one node gets no entries."""
    reads = [Request(0.2 + number / 20, "consul_cas", "k0", 0.0, amount=number) for number in range(12)]
    _run([Fault(at_s=0.1, kind="lagging_follower", pick=0.5, for_s=1.0, amount=0.1)], reads, 1.1)


def _run_with_proxy(cut: Fault, requests: list[Request]) -> None:
    settings = SimSettings(has_programs=True, all_operations=True, has_proxy=True, **SLOW_TIMERS)
    _check(Plan(1, settings, (cut,), tuple(requests), cut.at_s + cut.for_s + 1.0))


def write_while_the_proxy_is_cut_off() -> None:
    """Writes succeed on another node. Their first attempts arrive more than a minute later."""
    _run_with_proxy(*stuck_writes(Random(1), at_s=1.0))


def restore_while_the_proxy_is_cut_off() -> None:
    """A restore succeeds on another node. Its first attempt arrives some seconds later."""
    for seed in range(4):
        _run_with_proxy(*stuck_restore(Random(seed), at_s=1.0))


def resume_a_mirror_after_a_forget() -> None:
    """A mirror has missed a value that is forgotten by the time it reconnects."""
    faults = [
        Fault(at_s=0.5, kind=kind, pick=0.0, for_s=1.5, amount=0.5) for kind in ("freeze_program", "reset_program")
    ]
    puts = [Request(0.7 + number / 20, "put", "k0", 0.8, amount=number) for number in range(4)]
    forgets = [Request(1.2 + number / 10, "forget", "k0", 0.8, amount=number) for number in range(3)]
    _run(faults, [Request(0.1, "mirror", "k0", 0.0), *puts, *forgets], 2.5)


def mirror_on_a_follower_that_lags() -> None:
    """The node of a mirror hears from its leader, but falls further and further behind."""
    _check(kept.load(kept.FOLDER / "mirror_on_a_follower_that_lags.json").plan)


def mirror_while_all_ports_are_closed() -> None:
    """Each attempt to reconnect is refused at once."""
    _run(
        [Fault(at_s=0.5, kind="kill_all", pick=0.5, for_s=2.0, amount=0.5)],
        [Request(0.1, "mirror", "k0", pick) for pick in HOST_PICKS],
        2.5,
    )


def wait_on_nodes_that_are_cut_off() -> None:
    """All nodes are cut off from each other, while programs watch keys and wait for locks on them."""
    mirrors = [Request(0.1, "mirror", "k0", pick) for pick in HOST_PICKS]
    waits = [Request(0.1, "wait_patiently", "k0", 0.0, amount=number) for number in range(4)]
    cuts = [Fault(at_s=0.6, kind="isolate", pick=pick, for_s=6.0, amount=0.5) for pick in (0.5005, 0.5015)]
    _run(cuts, mirrors + waits, 6.6)


def read_pages_slowly() -> None:
    """Programs list a burst of changes by their age. The changes are older than that by the second page."""
    puts = [Request(0.1, "put", f"k{number % 3}", 0.0, ttl_ms=400, amount=number) for number in range(6)]
    reads = [Request(0.2, "read_history_pages", "k0", 0.0, ttl_ms=1000, amount=number) for number in range(12)]
    _run([], puts + reads, 1.5)


def pass_plans_to_other_undos() -> None:
    """Some of many programs pass their plan to an undo of all keys, which has more to take back."""
    puts = [Request(0.1 + number / 20, "put", f"k{number % 3}", 0.0, ttl_ms=400, amount=number) for number in range(20)]
    undos = [Request(0.3 + number / 40, "review_undo", "k0", 0.0, ttl_ms=100, amount=number) for number in range(30)]
    _run([], sorted(puts + undos, key=lambda request: request.at_s), 1.3)
