"""``--if-plan`` and ``copy --exclude``: a pipeline promotes exactly what was reviewed."""

import json
import re

import pytest

from minicloud.kv.commands import Put
from tests.unit.web.undoing import state

pytestmark = pytest.mark.medium

# Each command sets ``live/pool`` to 5, and its plan depends on the key that follows it.
COMMANDS = [
    ("apply app.env --prefix live/", "live/pool"),
    ("apply variables.env --prefix live/ --merge", "live/pool"),
    ("copy staging/ live/ --overwrite", "staging/pool"),
    ("move staging/ live/ --overwrite", "staging/pool"),
    ("undo live/pool", "live/pool"),
]


@pytest.fixture(autouse=True)
def settings(world, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "app.env").write_text("pool=5\n")
    (tmp_path / "variables.env").write_text("POOL=5\n")
    world.apply(Put("staging/pool", b"5"), Put("live/pool", b"5"), Put("live/pool", b"1"))


def plan_of(cloudctl, command):
    return re.search(r"(?m)^Plan: (\S+)$", cloudctl(*command.split(), "--dry-run").err)[1]


@pytest.mark.parametrize(("command", "_key"), COMMANDS)
def test_a_reviewed_plan_is_written_although_other_keys_have_changed(cloudctl, world, command, _key):
    plan = plan_of(cloudctl, command)
    assert json.loads(cloudctl(*command.split(), "--dry-run", "-o", "json").out)["plan"] == plan
    world.put("elsewhere")
    assert cloudctl(*command.split(), "--if-plan", plan, "--yes").status == 0
    assert world.value("live/pool") == b"5"


@pytest.mark.parametrize(("command", "key"), COMMANDS)
def test_an_outdated_or_missing_plan_writes_nothing(cloudctl, world, command, key):
    plan = plan_of(cloudctl, command)
    world.put(key, b"9")
    before = state(world)
    refused = cloudctl(*command.split(), "--if-plan", plan, "--yes")
    assert (refused.status, "the keys or the options differ" in refused.err) == (4, True)
    assert cloudctl(*command.split(), "--if-plan", "", "--yes").status == 2
    assert cloudctl(*command.split(), "--if-plan", "null", "--yes").status in (1, 2)
    assert state(world) == before


def test_a_plan_of_other_options_is_refused_with_that_cause(cloudctl, world):
    world.put("staging/host", b"db")
    plan = plan_of(cloudctl, "copy staging/ new/")
    refused = cloudctl("copy", "staging/", "new/", "--exclude", "host", "--if-plan", plan, "--yes")
    assert (refused.status, "the keys or the options differ" in refused.err) == (4, True)
    assert "has changed" not in refused.err


def test_a_plan_does_not_fit_an_edited_file_even_if_that_changes_nothing(cloudctl, world, tmp_path):
    command = "apply app.env --prefix live/"
    plan = plan_of(cloudctl, command)
    for text in ("pool=6\n", "pool=1\n"):
        (tmp_path / "app.env").write_text(text)
        assert cloudctl(*command.split(), "--if-plan", plan, "--yes").status == 4
    assert cloudctl(*command.split(), "--if-plan", plan_of(cloudctl, command), "--yes").status == 0
    assert world.value("live/pool") == b"1"


def test_the_plan_of_an_undo_keeps_the_moment_that_an_age_meant(cloudctl, world):
    world.pass_time(5.0)
    world.put("live/pool", b"2")
    command = "undo --prefix live/ --at 3s"
    plan = plan_of(cloudctl, command)
    world.pass_time(5.0)
    assert cloudctl(*command.split(), "--if-plan", plan, "--yes").status == 0
    assert world.value("live/pool") == b"1"


def test_excluded_keys_stay_as_they_are_in_both_folders(cloudctl, world):
    world.apply(Put("staging/db/host", b"db-test"), Put("live/db/host", b"db1"), Put("live/own", b"1"))
    before = state(world)
    command = ("copy", "staging/", "live/", "--exact", "--yes", "--exclude", "own", "--exclude")
    for slip, status in ((["db"], 3), (["staging/db/host"], 3), ([""], 2), (["db/", "--key", "pool"], 2)):
        assert (cloudctl(*command, *slip).status, state(world)) == (status, before), slip
    assert cloudctl(*command, "db/host").status == 0
    assert state(world) == before | {"live/pool": b"5"}
