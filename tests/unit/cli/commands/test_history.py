"""The commands for the history, and through them the client's methods, with the real routes on a simulated cluster."""

import json
from datetime import UTC, datetime, timedelta

import click
import pytest

from minicloud.cli.display import output
from minicloud.client.arguments import moment_text
from minicloud.kv.commands import Put
from tests.support.world import RealWorld, new_cluster


@pytest.fixture(autouse=True)
def world(network, monkeypatch):
    world, advance = RealWorld(new_cluster()), type(network).advance
    network.servers["127.0.0.1:9001"] = world.servers[world.id_of("leader")]
    monkeypatch.setattr(
        type(network), "advance", lambda self, seconds: (advance(self, seconds), world.pass_time(seconds))
    )
    return world


def versions(cloudctl, *arguments):
    listed = json.loads(cloudctl("history", "-o", "json", *arguments).out)["versions"]
    return [(version["key"], version["value"], version["note"]) for version in listed]


def test_each_way_to_write_takes_a_note(cloudctl, tmp_path):
    (tmp_path / "txn.json").write_text('{"then": [{"put": {"key": "t", "value": "1"}}]}')
    (tmp_path / "keys.env").write_text("i=1\n")
    for *command, note in (
        ("put", "p", "1", "größer: 100%\r\nX: y"),
        ("add", "n", "add"),
        ("txn", str(tmp_path / "txn.json"), "txn"),
        ("import", str(tmp_path / "keys.env"), "import"),
        ("delete", "n", "delete"),
        ("delete", "--prefix", "t", "prefix"),
        ("undo", "t", "--yes", "undo"),
    ):
        assert cloudctl(*command, "-m", note).status == 0
        assert versions(cloudctl, "--limit", "1")[0][2] == note
    assert cloudctl("put", "p", "2", "-m", "x" * 257).status == 2


def test_a_history_has_all_pages_and_shows_text_as_text(cloudctl, monkeypatch):
    monkeypatch.setattr("minicloud.cli.commands.history.MAX_PAGE_ITEMS", 1)
    cloudctl("put", "k", "a\x1b[2J", "-m", "one\ttwo\n")
    cloudctl("delete", "k")
    _heading, gone, first = (line.split("\t") for line in cloudctl("history", "k").out.decode().splitlines())
    assert (gone[2:], first[2:]) == (
        ["(anonymous)", "k", "(deleted)", ""],
        ["(anonymous)", "k", r"a\x1b[2J", r"one\ttwo\n"],
    )
    assert cloudctl("history", "never").status == 3


def test_a_history_says_since_when_it_is_complete(cloudctl, world):
    cloudctl("put", "app/k", "1")
    assert "missing" not in cloudctl("history").err
    cloudctl("history-rule", "set", "app/", "--versions", "0")
    cloudctl("delete", "app/k")
    deleted = world.revision()
    assert f"deleted up to revision {deleted} may be missing" in cloudctl("history", "--prefix", "app/").err
    assert json.loads(cloudctl("history", "-o", "json").out)["complete_since"] == deleted
    assert "missing" not in cloudctl("history", "--prefix", "other/").err


def test_get_list_and_export_read_earlier_values(cloudctl, world):
    at = str(world.put("app/k", b"old"))
    cloudctl("delete", "--prefix", "app/")
    assert cloudctl("get", "app/k", "--at", at).out == b"old"
    assert json.loads(cloudctl("get", "app/k", "--at", at, "-o", "json").out)["value"] == "old"
    assert cloudctl("list", "app/", "--values", "--at", at).out.split() == [b"app/k", b"old"]
    assert cloudctl("list", "--count", "--at", at).out.strip() == b"1"
    assert json.loads(cloudctl("export", "--at", at).out)["value"] == "old"
    assert json.loads(cloudctl("export", "app/", "--format", "json", "--at", at).out) == {"k": "old"}
    assert cloudctl("forget", "app/k").status == 0
    result = cloudctl("get", "app/k", "--at", at)
    assert (result.status, result.out) == (1, b"") and "is not known" in result.err
    assert "forgot the history of the key 'app/k'" in cloudctl("history", "app/k").err


@pytest.mark.parametrize(
    ("answer", "meanwhile", "status", "value"),
    [(True, None, 0, b"a\nb\n"), (False, None, 1, b"a\nc\n"), (True, b"x", 4, b"x")],
)
def test_an_undo_asks_and_writes_only_what_it_has_shown(cloudctl, world, monkeypatch, answer, meanwhile, status, value):
    def confirm(question, err):
        if meanwhile:
            world.apply(Put("app/k", meanwhile))
        return answer

    at = str(world.put("app/k", b"a\nb\n"))
    world.put("app/k", b"a\nc\n")
    assert cloudctl("undo", "app/k").status == 2  # nobody can be asked
    assert cloudctl("undo", "app/k", "--dry-run").out.split()[-2:] == [b"-c", b"+b"]
    monkeypatch.setattr(output, "is_interactive", lambda: True)
    monkeypatch.setattr(click, "confirm", confirm)
    result = cloudctl("undo", "--prefix", "app/", "--at", at)
    assert (result.status, world.value("app/k")) == (status, value) and "~ app/k" in result.err


def test_rules_are_set_listed_and_removed(cloudctl):
    assert cloudctl("history-rule", "set", "logs/", "--versions", "0").status == 0
    assert cloudctl("history-rule", "set", "--age", "2d").status == 0
    assert cloudctl("history-rule", "list").out.decode().splitlines()[1:] == [
        "(all keys)\t10\t2d 0h",
        "logs/\t0\t30d 0h",
    ]
    for prefix in ("logs/", ""):
        assert b"rule removed" in cloudctl("history-rule", "remove", prefix).out
    assert "keeps no history" in cloudctl("history-rule", "list").err


@pytest.mark.parametrize(
    "arguments",
    ["undo", "undo k --revision 1", "undo --prefix a", "undo --revision 1 --at 1", "forget", "history k --prefix a"],
)
def test_wrong_arguments_are_usage_errors(cloudctl, arguments):
    assert cloudctl(*arguments.split()).status == 2


def test_a_number_of_seconds_is_never_taken_for_a_revision():
    moments = (42, timedelta(seconds=42), datetime(2026, 1, 31, tzinfo=UTC))
    assert [moment_text("at", moment) for moment in moments] == ["42", "42s", "2026-01-31T00:00:00+00:00"]
    with pytest.raises(ValueError, match="revision"):
        moment_text("at", 42.0)
