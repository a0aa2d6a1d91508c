"""What the commands make of a prefix without its slash, and of a folder in place of a key."""

import json

import pytest

from tests.unit.cli.in_process import answer, pipe_in
from tests.unit.cli.real_routes import simulated_cluster, versions
from tests.unit.web.undoing import state

pytestmark = pytest.mark.medium


@pytest.fixture
def world(network, monkeypatch):
    world = simulated_cluster(network, monkeypatch, with_tokens=True, auth_reads=True)
    world.fill(["shop/host", "shopping/cart"])
    return world


@pytest.mark.parametrize(
    "command",
    [
        "delete --prefix shop --yes",
        "delete --prefix shop --dry-run",
        "forget --prefix shop --yes",
        "undo --prefix shop --at 1 --partial --yes",
        "export shop",
        "history-rule set shop --versions 0",
        "token create app --prefix shop",
        "token create app --read-prefix shop",
    ],
)
def test_a_prefix_that_reaches_a_neighbour_needs_an_option(cloudctl, world, command):
    before = world.revision()
    refused = cloudctl(*command.split())
    assert (refused.status, refused.out, world.revision()) == (1, b"", before)
    assert "'shop/'" in refused.err and "--raw-prefix" in refused.err
    assert "raw-prefix" not in cloudctl(*command.split(), "--raw-prefix").err


@pytest.mark.parametrize(
    ("command", "named", "option"),
    [
        ("delete --prefix shop", "shopping/", "--raw-prefix"),
        ("forget --prefix shop", "shopping/", "--raw-prefix"),
        ("history-rule set shop --versions 0", "'shop/'", "--raw-prefix"),
        ("history-rule set --versions 0", "all keys", "--all"),
    ],
)
def test_nobody_is_asked_about_a_prefix_that_is_refused(by_hand, world, monkeypatch, command, named, option):
    answer(monkeypatch, "y")
    refused = by_hand(*command.split())
    assert refused.status == 1 and named in refused.err and "[y/N]" not in refused.err
    accepted = by_hand(*command.split(), option)
    assert accepted.status == 0 and "[y/N]" in accepted.err


def test_a_delete_shows_its_keys_to_a_person_and_asks(cloudctl, by_hand, world, monkeypatch):
    keys = [f"old/{number:02}" for number in range(25)]
    for run, words, typed in ((by_hand, (), "y"), (by_hand, ("--yes",), "n"), (cloudctl, (), "n")):
        world.fill(keys)
        answer(monkeypatch, "n")
        declined = by_hand("delete", "--prefix", "old/")
        assert (declined.status, world.value("old/00")) == (1, b"v")
        assert "- old/19\n... and 5 more" in declined.err and "Delete 25 keys?" in declined.err
        answer(monkeypatch, typed)
        assert (run("delete", "--prefix", "old/", *words).status, world.value("old/00")) == (0, None)
    assert by_hand("delete", "--prefix", "old/").status == 0, "without keys, there is nothing to ask"


@pytest.mark.parametrize(("prefix", "key"), [("api/", "api/PORT"), ("api.", "api.PORT"), ("api", None), ("", None)])
def test_an_import_does_not_glue_its_prefix_to_a_name(cloudctl, world, monkeypatch, prefix, key):
    before = state(world)
    pipe_in(monkeypatch, b"PORT=80\n")
    assert cloudctl("import", "-", "--prefix", prefix).status == (0 if key else 2)
    assert state(world) == before | ({key: b"80"} if key else {})


def test_an_import_takes_a_raw_prefix(cloudctl, world, monkeypatch):
    pipe_in(monkeypatch, b"PORT=80\n")
    assert (cloudctl("import", "-", "--prefix", "api", "--raw-prefix").status, world.value("apiPORT")) == (0, b"80")


@pytest.mark.parametrize(
    ("options", "count"),
    [("--only db", None), ("--only db/", 1), ("--only db --only dba/", 2), ("--only db --raw-prefix", 2)],
)
def test_an_import_does_not_select_a_neighbour_from_its_file(cloudctl, monkeypatch, options, count):
    pipe_in(monkeypatch, b'{"db": {"host": "a"}, "dba": {"name": "b"}}')
    done = cloudctl("import", "-", "--dry-run", "--overwrite", "-o", "json", *options.split())
    assert (json.loads(done.out)["count"] if done.status == 0 else None) == count


def test_the_history_of_a_name_with_a_slash_is_that_of_the_folder(cloudctl, world):
    assert [key for key, *_ in versions(cloudctl, "shop/")] == ["shop/host"]
    assert cloudctl("history", "shpo/").status == 3


@pytest.mark.parametrize("command", ["delete", "forget"])
def test_a_folder_is_not_taken_for_a_missing_key(cloudctl, world, command):
    refused = cloudctl(command, "shop/")
    assert (refused.status, refused.out) == (1, b"") and f"{command} --prefix shop/" in refused.err
    assert cloudctl(command, "empty/").status == 0
    world.fill(["shop/"])
    assert (cloudctl(command, "shop/").status, world.value("shop/host")) == (0, b"v")


@pytest.mark.parametrize(
    "command",
    ["put k v --ttl", "add k --ttl", "token create t --ttl", "get k --timeout", "get k --at", "history --since"],
)
def test_a_capital_m_is_refused(cloudctl, network, command):
    refused = cloudctl(*command.split(), "1M")
    assert refused.status and "m for minutes" in refused.err and network.seen == []
