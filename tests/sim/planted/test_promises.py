"""Each promise of the manual has rows, and all that the rows name exists."""

import re
from pathlib import Path

from tests.sim.planted import hunt
from tests.sim.planted.__main__ import with_catch
from tests.sim.planted.hunt import Catch
from tests.sim.planted.promises import PROMISES, REQUIRED_CHECKS, ROWS, NotSimulated, Simulated
from tests.sim.planted.table import BUGS, CAUGHT

TESTS = Path(__file__).parents[2]

SIMULATED = [row for row in ROWS if isinstance(row, Simulated)]


def test_each_promise_of_the_manual_has_a_row():
    page = (TESTS.parent / "docs" / "guarantees.md").read_text(encoding="utf-8")
    section = page.partition("\n## What is promised\n")[2].partition("\n## ")[0]
    headings = re.findall(r"^#### (.+)$", section, flags=re.MULTILINE)
    assert set(headings) == {promise for promise, rows in PROMISES.items() if rows}


def test_each_bug_exists_and_has_a_seed_for_the_check_of_its_row():
    for row in SIMULATED:
        assert row.bug in BUGS
        _seed, check = CAUGHT[row.bug]
        assert check == row.check, row


def test_each_check_exists_in_the_random_runs():
    paths = [path for path in (TESTS / "sim").rglob("*.py") if path.parent.name not in ("planted", "scenarios")]
    source = "".join(path.read_text(encoding="utf-8") for path in paths if not path.name.startswith("test_"))
    assert [row for row in SIMULATED if f'"{row.check}"' not in source and f"class {row.check}(" not in source] == []


def test_each_test_exists():
    for row in ROWS:
        if isinstance(row, NotSimulated):
            assert f"def {row.test}(" in (TESTS / row.file).read_text(encoding="utf-8"), row


def test_only_the_check_of_its_row_catches_a_bug(monkeypatch):
    """The last result is that of the second seed without the bug."""
    name = "log_not_synced"
    results = iter(["liveness", REQUIRED_CHECKS[name], ""])
    monkeypatch.setattr(hunt, "violation_of", lambda plan: (next(results), ""))
    _name, catch = hunt.hunt_by_name(name, seeds=2, known_first=False)
    assert (catch.seed, catch.invariant) == (1, REQUIRED_CHECKS[name])


def test_an_update_replaces_the_seed_and_the_check_of_one_bug():
    table = '"a": (1, "old"),\n"b_a": (2, "old"),\n"a": scenario,\n'
    updated = with_catch(table, "a", Catch(7, "new", seeds=1, seconds=0.0))
    assert updated == table.replace('(1, "old")', '(7, "new")')
