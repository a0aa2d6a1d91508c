"""Tests of the runs with real clients: a few seeds, and the faults that only these runs have."""

import os
import subprocess
import sys
from collections import Counter
from pathlib import Path
from random import Random

import pytest
from attrs import evolve
from twisted.internet.task import deferLater

from minicloud.http.turns import TurnBudget
from tests.sim.campaign import NODES, Campaign
from tests.sim.faults import FAULTS
from tests.sim.kept import load, to_json
from tests.sim.plan import Fault, Plan, Request
from tests.sim.programs.faults import PROGRAM_FAULTS, PROXY_FAULTS
from tests.sim.programs.fleet import ALL_PROGRAMS, PROGRAMS
from tests.sim.programs.plan import COPYING_KINDS, DIRECTORY_KINDS, LAG_S, QUICK_TIMERS, SLOW_TIMERS, copying_burst
from tests.sim.run import run_plan
from tests.sim.scenarios import calling
from tests.sim.settings import SimSettings

TOP = Path(__file__).parents[3]

CAMPAIGN = Campaign(0, 0, NODES, tuple(FAULTS), "programs")


def short_plans(count):
    """Return the first plans that last only a few seconds."""
    plans = (CAMPAIGN.plan(seed) for seed in range(100))
    return [plan for plan in plans if plan.length_s < 3 and plan.settings.voters == 3][:count]


def plan_of(faults, requests, length_s, timers=QUICK_TIMERS):
    settings = SimSettings(has_programs=True, all_operations=True, auth_reads=True, **timers)
    return Plan(1, settings, tuple(faults), tuple(requests), length_s)


def request(kind, at_s, pick=0.0, size_bytes=0):
    return Request(at_s, kind, "k0", pick, size_bytes=size_bytes, ttl_ms=400, amount=at_s)


@pytest.mark.thorough(but_first=1)
@pytest.mark.parametrize("plan", short_plans(3), ids=lambda plan: f"seed {plan.seed}")
def test_all_promises_hold_where_programs_see_them(plan):
    result = run_plan(plan)
    assert (result.violation, result.detail) == ("", "")
    assert result.succeeded > 10


@pytest.mark.thorough
def test_every_program_succeeds_without_faults_and_both_clients_take_part():
    requests = [request(kind, 0.3 * number, number % 3 / 3) for number, kind in enumerate(PROGRAMS)]
    result = run_plan(plan_of([], requests, 0.3 * len(PROGRAMS)), keeps_timeline=True)
    assert (result.violation, result.detail) == ("", "")
    assert result.faults["call: Unavailable"] == 0
    assert result.faults["call: OutcomeUnknown"] == 1, "only the blocking query that the end of the run cuts off"
    assert {"TwistedClient", "AsyncClient"} <= {line.split()[-1] for line in result.timeline if " uses " in line}


@pytest.mark.thorough
def test_a_few_keys_take_the_paths_of_a_large_store():
    """The exports and the undos come after imports of up to five keys."""
    kinds = ["mirror", "mirror", "mirror", *["import_keys", "export_keys", "list_pages", "undo"] * 6]
    plan = plan_of([], [request(kind, 0.1 * number) for number, kind in enumerate(kinds)], 0.1 * len(kinds))
    result = run_plan(evolve(plan, settings=evolve(plan.settings, small_rewrites=True)))
    assert (result.violation, result.detail) == ("", "")
    assert result.reached >= {
        "imports of several batches",
        "large listings",
        "listings of several pages",
        "mirrors that start twice",
        "undos of several steps",
    }


def plan_with_copies(bursts=60, kinds=COPYING_KINDS):
    random = Random(1)
    requests = [each for number in range(1, bursts + 1) for each in copying_burst(random, 0.2 * number, kinds)]
    return plan_of([], sorted(requests, key=lambda each: each.at_s), 0.2 * (bursts + 1))


@pytest.mark.takes_turns
@pytest.mark.thorough
def test_competing_programs_copy_move_and_merge_in_every_way():
    result = run_plan(plan_with_copies())
    assert (result.violation, result.detail) == ("", "")
    assert result.reached >= {
        "copies with mode default",
        "copies with mode only_new",
        "copies with mode overwrite",
        "copies with mode exact",
        "moves with mode default",
        "moves with mode overwrite",
        "copies with a plan",
        "copies that skip keys",
        "copies of chosen keys",
        "copies that exclude keys",
        "merges that delete",
        "merges with conditions",
        "merges with a plan",
        "merges that lose a race",
    }


@pytest.mark.thorough
def test_copies_stay_true_if_keys_change_between_the_steps_of_their_search(monkeypatch):
    """Usually, the simulated clock stands still during a search, so no write comes in between."""
    monkeypatch.setattr(TurnBudget, "later_turn", lambda turns, request: deferLater(turns._reactor, 0.003))
    result = run_plan(plan_with_copies())
    assert (result.violation, result.detail) == ("", "")


@pytest.mark.thorough
@pytest.mark.parametrize("step_s", [None, 0.003], ids=["searches at once", "writes during searches"])
def test_simultaneous_directories_leave_the_result_of_exactly_one(monkeypatch, step_s):
    if step_s:
        monkeypatch.setattr(TurnBudget, "later_turn", lambda turns, request: deferLater(turns._reactor, step_s))
    result = run_plan(plan_with_copies(bursts=12, kinds=DIRECTORY_KINDS))
    assert (result.violation, result.detail) == ("", "")
    assert result.reached >= {"directories that delete", "directories with a plan", "directories that lose a race"}


def test_seeds_draw_every_program_and_every_fault():
    plans = [CAMPAIGN.plan(seed) for seed in range(50)]
    programs = {each.kind for plan in plans for each in plan.requests}
    assert programs == set(ALL_PROGRAMS) - {"write_steadily"}
    combined = evolve(CAMPAIGN, operations="combined").plan(0)
    assert "write_steadily" in [each.kind for each in combined.requests]
    faults = [fault for plan in plans for fault in plan.faults]
    assert {fault.kind for fault in faults} >= {*PROGRAM_FAULTS, *PROXY_FAULTS, "end_gracefully", "tight_disks"}
    assert any(fault.kind == "lagging_follower" and fault.for_s == LAG_S for fault in faults)
    assert any(plan.settings.store_limits for plan in plans)
    assert any(plan.settings.has_balancer and not plan.settings.has_tokens for plan in plans)
    assert {plan.settings.voters for plan in plans} == {2, 3, 4, 5}


@pytest.mark.thorough
@pytest.mark.parametrize("amount", [0.1, 0.9], ids=["only heartbeats", "later and later"])
def test_a_mirror_leaves_a_follower_that_lags(amount):
    """The mirrors would not catch up in time, or would not be stale, if they stayed."""
    mirrors = [request("mirror", 0.1, pick) for pick in (0.0, 0.4, 0.8)]
    puts = [request("put", float(at_s)) for at_s in range(1, 30, 2)]
    lag = Fault(at_s=0.5, kind="lagging_follower", pick=0.5, for_s=30.0, amount=amount)
    result = run_plan(plan_of([lag], mirrors + puts, 30.0, SLOW_TIMERS), keeps_timeline=True)
    assert (result.violation, result.detail) == ("", "")
    watches = Counter(line.split()[2] for line in result.timeline if "GET /watch" in line)
    assert max(watches.values()) > 1


@pytest.mark.thorough
def test_a_frozen_watcher_fills_the_send_buffer_of_its_node():
    puts = [request("put", 0.6 + number / 100, 0.5, size_bytes=50_000) for number in range(8)]
    freeze = Fault(at_s=0.5, kind="freeze_program", pick=0.0, for_s=1.0, amount=0.5)
    result = run_plan(plan_of([freeze], [request("mirror", 0.1), *puts], 2.0))
    assert (result.violation, result.detail) == ("", "")
    assert result.faults["send buffer full"]


@pytest.mark.thorough
def test_a_graceful_stop_of_the_leader_leaves_no_outcome_unknown():
    adds = [request("add", 0.4 + number / 100, number % 3 / 3) for number in range(30)]
    result = run_plan(
        plan_of([Fault(at_s=0.5, kind="end_gracefully", pick=0.0, for_s=3.0, amount=0.5)], adds, 3.5),
        keeps_timeline=True,
    )
    assert (result.violation, result.detail) == ("", "")
    assert not result.faults["call: OutcomeUnknown"]
    assert any("Connection: close" in line and "HTTP/1.1 " in line for line in result.timeline)


@pytest.mark.thorough
@pytest.mark.parametrize(
    "scenario",
    [
        calling.hold_leases_while_cut_off,
        calling.read_while_a_node_hangs,
        calling.read_from_a_lagging_follower_with_consul,
        calling.mirror_while_all_ports_are_closed,
        calling.wait_on_nodes_that_are_cut_off,
        calling.read_pages_slowly,
        calling.pass_plans_to_other_undos,
        calling.write_while_the_proxy_is_cut_off,
        calling.restore_while_the_proxy_is_cut_off,
    ],
)
def test_the_promises_hold_in_a_rare_order_of_events(scenario):
    scenario()


def test_a_stored_plan_with_programs_is_loaded_unchanged(tmp_path):
    plan = CAMPAIGN.plan(7)
    path = tmp_path / "seven.json"
    path.write_text(to_json(plan, "a story"), encoding="utf-8")
    assert load(path).plan == plan


@pytest.mark.takes_turns
@pytest.mark.thorough
def test_a_seed_always_gives_the_same_bytes(tmp_path):
    """The other process has another hash seed, so its sets have another order. It also runs the seeds in another order."""
    path = tmp_path / "hashes"
    subprocess.run(
        [
            sys.executable,
            "-m",
            "tests.sim",
            "--operations",
            "programs",
            "--seeds",
            "4",
            "--jobs",
            "1",
            "--hashes",
            path,
        ],
        cwd=TOP,
        env={**os.environ, "PYTHONHASHSEED": "1"},
        check=True,
        capture_output=True,
    )
    ours = [f"{seed} {run_plan(CAMPAIGN.plan(seed)).trace_hash}" for seed in reversed(range(4))]
    assert path.read_text().splitlines() == ours[::-1]
