"""Tests with a few seeds and the stored plans, and tests of campaigns."""

import io
import os
import subprocess
import sys
from pathlib import Path

import pytest
from attrs import evolve

from tests.sim import campaign as campaigns
from tests.sim.campaign import NODES, Campaign, first_seed, parse_kinds, parse_nodes, run_campaign, summary
from tests.sim.faults import FAULTS
from tests.sim.invariants.log_matching import LogMatching
from tests.sim.kept import all_kept, load, to_json
from tests.sim.linearizability import NotLinearizable
from tests.sim.plan import Request, draw_plan
from tests.sim.run import run_plan
from tests.sim.shrink import fewer

TOP = Path(__file__).parents[2]
KINDS = tuple(FAULTS)


def campaign(seeds, first=0, nodes=(3, 5)):
    return Campaign(first, seeds, nodes, KINDS)


def run(what, **options):
    options = {"jobs": 1, "minutes": 10.0, "state": None, "talk": io.StringIO()} | options
    return run_campaign(what, **options)


@pytest.mark.medium(but_first=1)
@pytest.mark.thorough(but_first=2)
@pytest.mark.sampled("nodes")
@pytest.mark.parametrize("nodes", [3, 1, 2, 4, 5, 7])
def test_all_invariants_hold_in_clusters_of_every_size(nodes, thorough):
    """Each restart of a lone node is an outage, so its share of answers varies more, and needs more seeds."""
    totals = run(campaign(8 if thorough or nodes == 1 else 2, nodes=(nodes,)))
    assert totals.violations == []
    assert totals.answered > totals.operations / 3
    assert totals.basic_seeds * 2 == totals.seeds


@pytest.mark.thorough
@pytest.mark.sampled("seed", keep=2)
@pytest.mark.parametrize("operations", ["basic", "all", "programs"])
@pytest.mark.parametrize("seed", range(10))
def test_faults_raise_no_false_alarm_of_the_verification(operations, seed):
    plan = Campaign(seed, 1, NODES, KINDS, operations).plan(seed)
    result = run_plan(evolve(plan, settings=evolve(plan.settings, verify_interval_ms=300)))
    assert (result.violation, result.detail) == ("", "")
    assert "hashes compared" in result.reached


def test_half_of_the_seeds_have_basic_operations():
    settings = [campaign(16).plan(seed).settings for seed in range(1001, 1017)]
    assert sum(each.all_operations for each in settings) == 8
    assert len({(each.all_operations, each.small_turns) for each in settings}) == 4


def test_basic_operations_go_to_the_linearizability_checker(monkeypatch):
    def reject(history):
        raise NotLinearizable("k0", "by decree")

    monkeypatch.setattr("tests.sim.run.check_history", reject)
    assert [name for _, name, _ in run(campaign(2, nodes=(1,))).violations] == ["NotLinearizable"]


@pytest.mark.takes_turns
@pytest.mark.thorough
def test_seeds_inject_all_faults_and_complete_many_requests():
    """Without faults and requests, a campaign would find nothing."""
    totals = run(campaign(60, first=600))
    assert totals.violations == []
    assert [kind for kind in KINDS if not totals.faults[kind]] == []
    assert all(totals.lines[name] for name in ("delivered", "lost", "duplicated", "reordered"))
    assert totals.answered > 1500


@pytest.mark.thorough
@pytest.mark.parametrize("path", all_kept(), ids=lambda path: path.stem)
def test_stored_plans_no_longer_fail(path):
    kept = load(path)
    assert kept.story
    result = run_plan(kept.plan)
    assert result.violation == "", f"{kept.story}: {result.detail}"


@pytest.mark.thorough
def test_a_run_waits_for_a_restore_that_begins_after_the_faults_have_ended():
    """Seed 981052412 ended while a request of such a restore was under way, and reported it as a repeated write."""
    plan = draw_plan(7, all_operations=True)
    late_restore = Request(plan.length_s + 5, "restore", "", pick=0.0, amount=0.5)
    result = run_plan(plan.only([], [late_restore]), keeps_timeline=True)
    assert result.violation == ""
    assert any("RestoreDone" in line for line in result.timeline)


def test_a_stored_plan_is_loaded_unchanged(tmp_path):
    plan = draw_plan(7)
    path = tmp_path / "seven.json"
    path.write_text(to_json(plan, "a story"), encoding="utf-8")
    assert load(path).plan == plan


def hashes_of(seeds, tmp_path, hash_seed):
    """Run seeds in another process. Return the lines with their hashes."""
    path = tmp_path / f"hashes-{hash_seed}"
    subprocess.run(
        [sys.executable, "-m", "tests.sim", "--seeds", str(seeds), "--first", "900", "--jobs", "1", "--hashes", path],
        cwd=TOP,
        env={**os.environ, "PYTHONHASHSEED": hash_seed},
        check=True,
        capture_output=True,
    )
    return path.read_text().splitlines()


@pytest.mark.takes_turns
@pytest.mark.thorough
def test_a_seed_always_gives_the_same_run(tmp_path):
    """The processes have different hash seeds, so their sets have different orders. The last run comes after other seeds."""
    seeds = 10
    first = hashes_of(seeds, tmp_path, "1")
    assert len(set(first)) == seeds
    assert hashes_of(seeds, tmp_path, "2") == first
    assert f"901 {run_plan(campaign(1, nodes=NODES).plan(901)).trace_hash}" in first


@pytest.mark.parametrize("problem", ["a fault", ""])
def test_a_campaign_continues_after_a_bug_in_the_simulator_and_reports_the_seeds(monkeypatch, problem):
    def after(*_):
        raise ValueError(*filter(None, [problem]))

    monkeypatch.setattr(LogMatching, "after", after)
    talk = io.StringIO()
    totals = run(campaign(2, first=40), talk=talk)
    assert [(seed, name) for seed, name, _ in totals.violations] == [
        (40, "no unexpected exception in the simulator"),
        (41, "no unexpected exception in the simulator"),
    ]
    assert (
        f"seed 40 violates 'no unexpected exception in the simulator': ValueError{problem and ': a fault'}\n"
        in talk.getvalue()
    )
    assert "Traceback" in totals.violations[0][2]


@pytest.mark.takes_turns
@pytest.mark.thorough
def test_an_interrupted_campaign_continues(tmp_path, monkeypatch):
    monkeypatch.setattr(campaigns, "CHUNK_SEEDS", 1)
    state = tmp_path / "state.jsonl"
    whole = run(campaign(2))
    stopped = run(campaign(2), state=state, minutes=0.0)
    assert stopped.seeds == 1 and stopped.processor_s > 0
    with state.open("a") as file:
        file.write('{"campaign": {"fir')  # interrupted while writing
    again = run(campaign(2), state=state)
    assert (again.seeds, sorted(again.hashes)) == (2, sorted(whole.hashes))
    assert again.processor_s > stopped.processor_s, (
        "the sum of both runs, because the rate is that of the whole campaign"
    )
    assert (first_seed(state), first_seed(tmp_path / "missing")) == (0, None)
    with pytest.raises(SystemExit, match="the state of another campaign"):
        run(campaign(3), state=state)


@pytest.mark.thorough
def test_the_summary_has_all_totals():
    text = summary(run(campaign(1)))
    for name in (
        "seeds ",
        "steps",
        "simulated time",
        "operations checked",
        "slowest recovery",
        "lines ",
        "faults injected",
        "violations ",
    ):
        assert name in text


def test_shrinking_removes_everything_that_the_failure_does_not_need():
    needed = {3, 17}
    assert set(fewer(range(20), lambda some: needed <= set(some))) == needed
    assert fewer(range(20), lambda some: True) == ()
    assert fewer(range(3), lambda some: False) == (0, 1, 2)


def test_the_command_line_rejects_unknown_faults_and_numbers_of_nodes():
    assert parse_kinds("none", KINDS) == ()
    assert parse_kinds("kill,power", KINDS) == ("kill", "power")
    with pytest.raises(ValueError, match="unknown fault meteor"):
        parse_kinds("meteor", KINDS)
    with pytest.raises(ValueError, match="1 to 7"):
        parse_nodes("3,9")
