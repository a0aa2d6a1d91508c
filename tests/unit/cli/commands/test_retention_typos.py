"""Months that are minutes, a prefix without its slash, and a hint that must not show passwords."""

import re
from functools import partial

import pytest

from minicloud.cli.checks.retention_typos import PAUSE_S
from tests.support.scripted_servers import document, problem
from tests.unit.cli.in_process import SERVER, answer, pipe_in
from tests.unit.cli.real_routes import simulated_cluster, versions
from tests.unit.cli.scripted_rules import changes, serve_rules

pytestmark = pytest.mark.medium

WAITS = "unless you press Ctrl+C"
REMARK = "means minutes. For a month, write 30d.\n"


@pytest.fixture
def watched(by_hand, terminal, monkeypatch):
    """Runs cloudctl with three terminals. The user presses Ctrl+C half-way through a wait."""
    answer(monkeypatch, "y")
    return partial(by_hand, on=terminal, interrupted_after_s=PAUSE_S / 2)


@pytest.mark.parametrize("age", ["1M", "6m", "120M"])
def test_an_age_like_months_can_be_stopped(watched, network, age):
    serve_rules(network, ("", 10, "30d"))
    done = watched("history-rule", "set", "--age", age)
    assert (done.status, changes(network)) == (130, [])
    assert "minutes, not months" in done.err and done.err.endswith("Nothing was changed.\n")


@pytest.mark.parametrize(("before", "age"), [("30d", "6min"), ("30d", "120m"), ("30d", "6m --yes"), ("1h", "6m")])
def test_an_age_that_surely_means_minutes_does_not_wait(watched, network, before, age):
    serve_rules(network, ("", 10, before))
    assert watched("history-rule", "set", "--age", *age.split()).status == 0


def test_the_wait_needs_three_terminals(cloudctl, watched, terminal, network, monkeypatch):
    serve_rules(network, ("", 10, "30d"))
    command = ("history-rule", "set", "--age", "6m")
    assert WAITS not in cloudctl(*command, on=terminal).err
    assert WAITS not in watched(*command, on=None).err
    pipe_in(monkeypatch, b"")
    assert WAITS not in watched(*command).err


@pytest.mark.thorough(but_first=1)
@pytest.mark.parametrize("deleted", ["api", "api/", "api-v2/", "nothing"])
@pytest.mark.parametrize("command", ["forget --prefix api", "history-rule set api --versions 0"])
def test_a_missing_slash_can_be_stopped(cloudctl, watched, world, command, deleted):
    world.fill(["api/host", "api-v2/db/host"])
    world.put("api-v2/db/host", b"new")
    cloudctl("delete", "--prefix", deleted)
    before = versions(cloudctl)
    stopped = watched(*command.split())
    assert (stopped.status, versions(cloudctl)) == (130, before)
    assert "also matches 'api-v2/'.\n" in stopped.err
    assert watched(*command.split(), "--yes").status == 0
    assert versions(cloudctl) != before


@pytest.mark.thorough
def test_a_prefix_that_harms_no_neighbour_does_not_wait(watched, world):
    world.fill(["api/a", "api-v2/a", "preview-1/a", "preview-2/a", "db", "db/a"])
    for command in (
        "forget --prefix preview-",
        "forget --prefix db",
        "forget --prefix api/",
        "history-rule set api --versions 20",
        "history-rule set api-v2/ --versions 5",
        "history-rule set api --versions 0",
    ):
        assert watched(*command.split()).status == 0, command


def test_a_search_that_fails_does_not_rule_out_neighbours(watched, network):
    network.serve(SERVER, document({"count": 1, "revision": 1}), always=problem(403, "forbidden"))
    stopped = watched("forget", "--prefix", "api")
    assert stopped.status == 130 and "may also match" in stopped.err


@pytest.mark.thorough
def test_two_slips_hold_the_command_up_once(watched, world, network):
    world.fill(["api/a", "api-v2/a"])
    done = watched("history-rule", "set", "api", "--age", "6M", interrupted_after_s=PAUSE_S + 2)
    assert done.status == 0 and network.clock.seconds() > PAUSE_S
    assert "api-v2/" in done.err and "not months" in done.err
    asked = watched("history-rule", "set", "api", "--age", "6")
    assert asked.status == 0 and asked.err.index("api-v2/") < asked.err.index("[y/N]")


@pytest.mark.thorough(but_first=1)
@pytest.mark.parametrize(
    "command",
    ["put k{} v --ttl", "token create t{} --ttl", "history-rule set --age", "history --since", "undo --by ann --since"],
)
def test_a_capital_m_gets_a_remark_only_for_a_person(cloudctl, by_hand, network, monkeypatch, command):
    simulated_cluster(network, monkeypatch, with_tokens=True).fill(["a"])
    assert by_hand(*command.format(1).split(), "6M").err.endswith(REMARK)
    assert REMARK not in by_hand(*command.format(2).split(), "6Min").err
    assert REMARK not in by_hand(*command.format(3).split(), "6M", "-o", "plain").err
    assert REMARK not in cloudctl(*command.format(4).split(), "6M").err


def test_a_value_that_scripts_capture_gets_no_remark(by_hand, world):
    assert by_hand("add", "hits", "--ttl", "1M", "--timeout", "1M").err == ""


def test_the_hint_for_a_folder_shows_no_password(cloudctl, by_hand, world):
    world.put("shop/password", b"hunter2")
    world.put("shop/host", b"db1")
    suggested = re.search(r"run 'cloudctl (.*)'", by_hand("get", "shop/").err)[1].split()
    for chosen in ("plain", "table", "json"):
        shown = cloudctl(*suggested, "-o", chosen).out
        assert b"db1" in shown and b"hunter2" not in shown
