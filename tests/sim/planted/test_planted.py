"""All planted bugs are in the table, can be removed without a trace, and are caught."""

from __future__ import annotations

import importlib
import operator
import pkgutil
import sys

import pytest

import minicloud
from minicloud.raft import replication
from minicloud.raft.table import REACTIONS
from tests.sim.plan import Fault, Plan
from tests.sim.planted.hunt import hunt, plan_for, violation_of
from tests.sim.planted.patcher import PlantedBug
from tests.sim.planted.promises import REQUIRED_CHECKS
from tests.sim.planted.table import BUGS, CAUGHT, RARE
from tests.sim.run import run_plan
from tests.sim.settings import SimSettings

pytestmark = [
    pytest.mark.medium,
    pytest.mark.logs_failure(of=[Exception]),
]  # A planted bug may crash a node in any way.

QUICK = (
    "snapshot_drops_its_tail",
    "votes_for_any_log",
    "vote_reply_before_disk",
    "counts_what_was_sent",
    "acknowledges_before_commit",
    "follower_asks_nobody",
    "log_not_synced",
    "delete_always_deleted",
    "no_elections",
    "renewing_loses_the_lock",
    "renewing_does_not_restart_the_ttl",
    "busy_watchers_lose_changes",
    "dropped_changes_not_reported",
    "watchers_never_resume",
    "watchers_miss_restores",
    "lost_versions_count_as_absent",
    "versions_age_at_once",
    "undo_by_ignores_others",
    "retry_has_a_new_key",
    "attempts_ignore_the_deadline",
    "mirror_shows_half_a_revision",
    "batch_swaps_responses",
    "batch_shares_a_token",
    "follower_waits_for_a_former_leader",
)
"""Bugs that are caught quickly. ``python -m tests.sim.planted`` hunts all bugs of the table."""

NEARBY_SEEDS = 30
"""A quick bug must be caught by one of this many seeds, beginning with that of the table. Seeds change with the code under test."""


Namespaces = dict[str, dict[object, object]]


def _production() -> Namespaces:
    """Return the attributes of each of minicloud's modules and classes, and all reactions."""
    found: Namespaces = {"reactions": dict(REACTIONS)}
    for name, module in list(sys.modules.items()):
        if name.partition(".")[0] != minicloud.__name__:
            continue
        found[name] = dict(vars(module))
        for attribute, value in vars(module).items():
            if isinstance(value, type) and value.__module__ == name:
                found[f"{name}:{attribute}"] = dict(vars(value))
    return found


def _is_same(before: dict[object, object], after: dict[object, object]) -> bool:
    return list(before) == list(after) and all(map(operator.is_, before.values(), after.values()))


def _changed(before: Namespaces, after: Namespaces) -> list[str]:
    """Return the names of the namespaces that differ."""
    return [name for name in before | after if not _is_same(before.get(name, {}), after.get(name, {}))]


def test_the_table_has_all_bugs():
    assert len(BUGS) >= 36
    assert list(CAUGHT) == [name for name in BUGS if name not in RARE or name in REQUIRED_CHECKS]
    assert all(bug.name == name and bug.what.endswith(".") for name, bug in BUGS.items())


def test_all_modules_with_bugs_are_collected():
    package = importlib.import_module("tests.sim.planted")
    names = [name for _, name, _ in pkgutil.iter_modules(package.__path__)]
    modules = [importlib.import_module(f"tests.sim.planted.{name}") for name in names if name not in ("__main__",)]
    defined = [item for module in modules for item in vars(module).values() if isinstance(item, PlantedBug)]
    assert {id(bug) for bug in defined} == {id(bug) for bug in BUGS.values()}


@pytest.fixture(scope="module")
def unchanged():
    return _production()


@pytest.mark.thorough(but_first=1)
@pytest.mark.parametrize("bug", [pytest.param(bug, id=name) for name, bug in BUGS.items()])
def test_a_bug_changes_production_code_and_restores_it(bug, unchanged):
    with bug.planted():
        assert _changed(unchanged, _production())
    assert _changed(unchanged, _production()) == []


def test_a_bug_with_an_outdated_signature_does_not_count_as_caught():
    outdated = PlantedBug("outdated", "", lambda patcher: patcher.set(replication, "tick", lambda raft: None))
    with pytest.raises(AssertionError, match="no longer fits"):
        hunt(outdated, range(1))


def test_a_bug_is_removed_after_an_exception():
    before = _production()
    with pytest.raises(ZeroDivisionError), BUGS["two_changes_at_once"].planted():
        raise ZeroDivisionError
    assert _changed(before, _production()) == []


@pytest.mark.thorough(but_first=2)
@pytest.mark.parametrize("name", RARE)
def test_a_rare_bug_is_caught_by_its_scenario(name):
    with BUGS[name].planted(), pytest.raises(AssertionError):
        RARE[name]()


@pytest.mark.thorough(but_first=1)
@pytest.mark.parametrize("name", QUICK)
def test_a_quick_bug_is_caught(name):
    seed, invariant = CAUGHT[name]
    catch = hunt(BUGS[name], range(seed, seed + NEARBY_SEEDS), check=invariant)
    assert catch is not None
    assert violation_of(plan_for(BUGS[name], catch.seed)) == ("", "")


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("name", "kinds"),
    [
        ("silence_ends_a_suspension", ["recovered_by_mistake"]),
        ("suspension_not_saved", ["recovered_by_mistake", "kill_all"]),
        ("claim_is_outvoted", ["wiped_minority"]),
    ],
)
def test_a_fork_is_caught_after_the_mistake_that_leads_to_it(name, kinds):
    faults = tuple(
        Fault(at_s=1.0 + 2 * position, kind=kind, pick=0.5, for_s=1.0, amount=0.1)
        for position, kind in enumerate(kinds)
    )
    plan = Plan(1, SimSettings(voters=5, has_join_url=True), faults, (), 5.0)
    with BUGS[name].planted():
        assert run_plan(plan).violation == CAUGHT[name][1]
    assert run_plan(plan).violation == ""


def test_the_nodes_themselves_find_a_skipped_write():
    name = "one_node_skips_a_write"
    RARE[name]()
    with BUGS[name].planted(), pytest.raises(AssertionError, match=r"verification finds no difference.*different keys"):
        RARE[name]()
