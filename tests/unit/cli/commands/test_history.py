"""``history`` and reads with ``--at``, and through them the client's methods, with the real routes on a simulated cluster."""

import json
import re
from datetime import UTC, datetime, timedelta

import click
import pytest
from click.shell_completion import ShellComplete

from minicloud.cli.command import cli
from minicloud.client.arguments import moment_text
from tests.unit.cli.real_routes import simulated_cluster, token_file, versions

pytestmark = [pytest.mark.medium, pytest.mark.usefixtures("world")]


def test_each_way_to_write_takes_a_note(cloudctl, tmp_path):
    (tmp_path / "txn.json").write_text('{"then": [{"put": {"key": "t", "value": "1"}}]}')
    (tmp_path / "keys.env").write_text("i=1\n")
    for *command, note in (
        ("put", "p", "1", "größer: 100%\r\nX: y"),
        ("add", "n", "add"),
        ("txn", str(tmp_path / "txn.json"), "txn"),
        ("import", str(tmp_path / "keys.env"), "import"),
        ("delete", "n", "delete"),
        ("delete", "--prefix", "t", "--raw-prefix", "prefix"),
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


@pytest.mark.parametrize("arguments", ["forget", "history k --prefix a", "history --by=", "history --since="])
def test_wrong_arguments_are_usage_errors(cloudctl, arguments):
    assert cloudctl(*arguments.split()).status == 2


def test_a_number_of_seconds_is_never_taken_for_a_revision():
    moments = (42, timedelta(seconds=42), datetime(2026, 1, 31, tzinfo=UTC))
    assert [moment_text("at", moment) for moment in moments] == ["42", "42s", "2026-01-31T00:00:00+00:00"]
    with pytest.raises(ValueError, match="revision"):
        moment_text("at", 42.0)


def test_a_time_in_the_table_selects_its_version(cloudctl, world):
    for value in (b"older", b"wanted", b"newer"):
        world.put("k", value)
        world.pass_time(0.0123)
    (row,) = (line for line in cloudctl("history", "k", "-o", "table").out.decode().splitlines() if "wanted" in line)
    shown = row.split()[1]
    assert re.fullmatch(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z", shown)
    assert cloudctl("get", "k", "--at", shown).out == b"wanted"


@pytest.mark.parametrize("command", ["history --since", "list --at"])
def test_a_unix_time_is_an_error_with_a_hint(cloudctl, command):
    done = cloudctl(*command.split(), "1798370000")
    assert (done.status, done.out) == (1, b"")
    assert "If you meant a Unix time, write 2026-12-27T11:13:20.000Z" in done.err


def test_a_time_in_the_future_lists_nothing_and_says_why(cloudctl):
    done = cloudctl("history", "--since", "2999-01-01T00:00:00Z")
    assert (done.status, done.out) == (0, b"")
    assert "2999-01-01T00:00:00.000Z is in the future" in done.err
    assert "future" not in cloudctl("history", "--since", "2020-01-01T00:00:00Z").err


@pytest.mark.thorough
def test_a_narrow_terminal_gets_a_log_that_breaks_no_key_and_no_time(cloudctl, terminal, monkeypatch):
    monkeypatch.setenv("COLUMNS", "80")
    key = "services/payments/eu-central-1/database/primary/connection-timeout"
    cloudctl("put", key, "v" * 100, "-m", "a long reason " * 10)
    time = json.loads(cloudctl("history", "-o", "json").out)["versions"][0]["time"]
    done = cloudctl("history", on=terminal)
    lines = click.unstyle(terminal.getvalue()).splitlines()
    assert max(map(len, lines)) <= 80
    assert time in lines[0] and f"  {key}" in lines
    assert "--full shows them whole" in done.err
    assert b"v" * 100 in cloudctl("history", "-o", "table", "--full").out


@pytest.mark.thorough
def test_a_diff_has_one_entry_for_each_revision(cloudctl, world, tmp_path):
    world.put("app/a", b"1")
    (tmp_path / "file").write_text("a: 2\nb: x\n")
    cloudctl("apply", str(tmp_path / "file"), "--prefix", "app/", "--yes", "-m", "why")
    cloudctl("put", "app/a", "2")
    cloudctl("put", "app/a", "3", "--ttl", "1h", "--yes")
    cloudctl("delete", "app/b")
    entries = [entry.splitlines() for entry in cloudctl("history", "--diff").out.decode().split("\n\n")]
    assert re.fullmatch(r"revision \d+  \S+Z  by \(anonymous\)", entries[0][0])
    assert [entry[1:] for entry in entries] == [
        ["- app/b = x"],
        ["~ app/a: it now expires, so its value is not kept"],
        ["~ app/a: the same value again"],
        ["note: why", "~ app/a: 1 -> 2", "+ app/b = x"],
        ["+ app/a = 1"],
    ]


@pytest.mark.thorough
def test_hidden_values_are_in_no_format(cloudctl, world):
    world.put("k", b"secret-1")
    world.put("k", b"secret-2\xff")
    for options in ("-o plain", "-o table", "-o json", "--diff", "--diff -o json"):
        done = cloudctl("history", "--hide-values", *options.split())
        assert done.status == 0 and b"k" in done.out, options
        assert not re.search("secret|c2VjcmV0", done.out.decode() + done.err), options


@pytest.mark.thorough
def test_versions_that_are_gone_are_named(cloudctl, world):
    cloudctl("history-rule", "set", "--all", "--versions", "1")
    _gone, oldest, _newest = (world.put("cut", value) for value in (b"1", b"2", b"3"))
    world.put("whole", b"1")
    for arguments in (["cut"], ["--since", "1h"]):
        assert f"The versions of 'cut' before revision {oldest} (" in cloudctl("history", *arguments).err
    assert cloudctl("history", "whole").err == cloudctl("history", "--since", str(oldest)).err == ""
    assert (
        cloudctl("history", "cut", "--limit", "1").err == "There are older versions. To see all, leave out --limit.\n"
    )
    assert [gap["key"] for gap in json.loads(cloudctl("history", "-o", "json").out)["gaps"]] == ["cut"]
    assert b"~ cut = 2\n    (what it replaced is not known)" in cloudctl("history", "cut", "--diff").out


@pytest.mark.thorough
def test_a_cluster_without_a_history_says_so(cloudctl, world):
    cloudctl("history-rule", "remove", "--all")
    world.put("k", b"1")
    world.put("k", b"2")
    done = cloudctl("history", "k")
    assert (done.status, done.err) == (0, "This cluster keeps no history. To begin: cloudctl history-rule set\n")
    assert "cloudctl history-rule set" in cloudctl("undo", "k", "--yes").err


@pytest.mark.thorough
def test_authors_are_selected_and_suggested(cloudctl, network, monkeypatch, tmp_path):
    simulated_cluster(network, monkeypatch, with_tokens=True)
    cloudctl("put", "k", "by the script", "--token-file", token_file(cloudctl, tmp_path, "script"))
    cloudctl("put", "k", "by hand")
    assert versions(cloudctl, "--by", "script") == [("k", "by the script", None)]
    mistyped = cloudctl("history", "k", "--by", "admin")
    assert mistyped.status == 0 and "not by 'admin', but by '(admin)', 'script'" in mistyped.err
    for command in ("history", "undo"):
        suggested = ShellComplete(cli, {}, "cloudctl", "").get_completions([command, "--by"], "")
        assert [each.value for each in suggested] == ["script"]
