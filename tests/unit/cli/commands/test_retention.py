"""``forget`` and ``history-rule``, mostly with the real routes on a simulated cluster."""

import json

import pytest
from click.shell_completion import ShellComplete

from minicloud.cli.command import cli
from tests.support.scripted_servers import document
from tests.unit.cli.in_process import SERVER, answer
from tests.unit.cli.real_routes import versions
from tests.unit.cli.scripted_rules import changes, serve_rules


def test_rules_are_set_listed_and_removed(cloudctl, world):
    assert cloudctl("history-rule", "set", "logs/", "--versions", "0").status == 0
    assert cloudctl("history-rule", "set", "--all", "--age", "2d").status == 0
    assert cloudctl("history-rule", "list").out.decode().splitlines()[1:] == [
        "(all keys)\t10\t2d 0h",
        "logs/\t0\t30d 0h",
    ]
    for prefix in ("logs/", "--all"):
        assert b"rule removed" in cloudctl("history-rule", "remove", prefix).out
    assert "keeps no history" in cloudctl("history-rule", "list").err


@pytest.mark.parametrize("command", ["remove --all", "set app/ --versions 0"])
def test_erasing_versions_needs_an_answer_on_a_terminal(cloudctl, by_hand, network, monkeypatch, command):
    serve_rules(network, ("", 10, "30d"))
    words = ("history-rule", *command.split())
    answer(monkeypatch, "n")
    declined = by_hand(*words)
    assert (declined.status, changes(network)) == (1, [])
    assert "[y/N]" in declined.err and SERVER in declined.err
    assert "keep up to 10 earlier versions" in declined.err and "Keep no earlier versions" in declined.err
    for unasked in (cloudctl(*words), by_hand(*words, "--yes")):
        assert unasked.status == 0
        assert "Warning" not in unasked.err and "[y/N]" not in unasked.err
    answer(monkeypatch, "y")
    assert by_hand(*words).status == 0
    assert len(changes(network)) == 3


@pytest.mark.parametrize(
    ("words", "is_stricter"),
    [
        (("set", "--all", "--age", "7min"), True),
        (("set", "app/", "--versions", "9"), True),
        (("set", "config/"), False),
        (("remove", "config/"), True),
        (("set", "--versions", "11"), False),
        (("set", "logs/", "--versions", "1", "--age", "1s"), False),
        (("remove", "logs/"), False),
        (("remove", "none/"), False),
    ],
)
def test_only_a_stricter_rule_gets_a_question(by_hand, network, monkeypatch, words, is_stricter):
    serve_rules(network, ("", 10, "30d"), ("config/", 100, "30d"), ("logs/", 0, "30d"))
    answer(monkeypatch, "n")
    done = by_hand("history-rule", *words)
    assert (done.status, "[y/N]" in done.err, len(changes(network))) == ((1, True, 0) if is_stricter else (0, False, 1))


@pytest.mark.parametrize(("prefix", "named"), [("logs/old/", "logs/old/"), ("l", "logs/"), ("app/", None)])
def test_a_delete_says_which_keys_no_undo_brings_back(cloudctl, network, terminal, prefix, named):
    serve_rules(network, ("", 10, "30d"), ("logs/", 0, "30d"))
    warning = f"Warning: the history keeps nothing for {named!r}, so undo cannot bring those keys back.\n"
    assert cloudctl("delete", "--prefix", prefix, on=terminal).err == (warning if named else "")


@pytest.mark.thorough
def test_a_rule_keeps_each_limit_that_is_not_given(cloudctl, world):
    def set_rule(prefix, *options):
        cloudctl("history-rule", "set", prefix, *options)
        rules = json.loads(cloudctl("history-rule", "list", "-o", "json").out)["rules"]
        return next((rule["versions"], rule["age"]) for rule in rules if rule["prefix"] == prefix)

    assert set_rule("config/", "--versions", "100", "--age", "1h") == (100, "3600s")
    assert set_rule("config/", "--age", "2h") == (100, "7200s")
    assert set_rule("config/", "--versions", "200") == (200, "7200s")
    assert set_rule("config/db/", "--age", "1w") == (200, "604800s"), "these keys had 200 versions, too"
    assert set_rule("config/") == (200, "7200s")
    assert set_rule("logs/", "--versions", "0") == (0, "2592000s")
    assert set_rule("logs/audit/", "--age", "1h") == (10, "3600s")
    done = cloudctl("history-rule", "set", "config/db/", "--age", "8d")
    assert (done.out, done.err) == (
        b"config/db/: rule set\n",
        "Each of these keys keeps up to 200 earlier versions, for 8d.\n",
    )
    suggested = ShellComplete(cli, {}, "cloudctl", "").get_completions(["history-rule", "remove"], "lo")
    assert [each.value for each in suggested] == ["logs/", "logs/audit/"]


@pytest.mark.thorough
def test_forget_says_what_it_has_removed_and_what_is_left(cloudctl, world):
    for key in ("gone", "secrets/db", "current"):
        world.put(key, b"hunter2")
    cloudctl("delete", "gone")
    cloudctl("delete", "secrets/db")

    done = cloudctl("forget", "gone")
    assert done.out.startswith(b"gone: earlier values forgotten, revision ")
    assert done.err.startswith("Removed: 1 earlier version and 0 notes.\n") and "'gone'" not in done.err
    mistyped = cloudctl("forget", "secret/db")
    assert b"forgotten" not in mistyped.out and "Warning: nothing was removed" in mistyped.err
    assert "Copies may survive" in done.err and "Copies may survive" not in mistyped.err
    assert "cloudctl forget --prefix secrets/" in cloudctl("forget", "secrets/").err
    assert "Warning: 'current' still has a current value" in cloudctl("forget", "current").err
    assert json.loads(cloudctl("forget", "--prefix", "secrets/", "-o", "json").out)["removed_versions"] == 1


def test_forget_names_the_folders_that_it_cannot_clear(cloudctl, network):
    counts = {"revision": 9, "changed": True, "removed_versions": 1, "removed_notes": 0, "current_keys": 0}
    folders = {"set_aside": [{"node_id": "node2", "path": "damaged-1"}], "unreached": ["node3"]}
    network.serve(SERVER, document(counts | folders))
    done = cloudctl("forget", "k")
    assert "Warning: node2 has set old files aside in damaged-1" in done.err
    assert "Warning: node3 could not be asked" in done.err


def test_forget_does_not_invent_what_the_node_has_not_counted(cloudctl, network):
    network.serve(SERVER, document({"revision": 9, "changed": True}))
    done = cloudctl("forget", "k")
    assert (done.status, done.out) == (0, b"k: earlier values forgotten, revision 9\n")
    assert "not known how much" in done.err


def test_forget_and_its_help_name_the_copies_that_survive(cloudctl, network):
    network.serve(SERVER, document({"revision": 9, "changed": True, "removed_versions": 1, "removed_notes": 0}))
    for text in (cloudctl("forget", "k").err, cloudctl("forget", "--help").out.decode()):
        for copy in ("other keys", "URL", "exports", "backups", "cache"):
            assert copy in " ".join(text.split())


@pytest.mark.medium(but_first=1)
@pytest.mark.parametrize("words", [("set", "--versions", "0"), ("set", "", "--age", "1d"), ("remove", ""), ("remove",)])
def test_an_unset_prefix_does_not_erase_the_history_of_all_keys(cloudctl, world, words):
    before = world.node().store.history.rules
    refused = cloudctl("history-rule", *words)
    assert refused.status and "--all" in refused.err and world.node().store.history.rules == before
    assert cloudctl("history-rule", *words, "--all").status == 0
    assert world.node().store.history.rules != before


@pytest.mark.parametrize("command", ["set", "remove"])
def test_a_rule_has_either_a_prefix_or_all(cloudctl, command):
    assert cloudctl("history-rule", command, "logs/", "--all").status == 2


@pytest.mark.parametrize("age", ["6m", "6M", "120m", "1.5m", "30"])
def test_an_age_that_is_easily_misread_is_refused(cloudctl, network, age):
    serve_rules(network, ("", 10, "30d"))
    refused = cloudctl("history-rule", "set", "shop/", "--age", age, "--yes")
    assert (refused.status, changes(network)) == (2, []) and "180d" in refused.err


def test_forget_asks_a_person_before_it_takes_a_prefix(cloudctl, by_hand, world, monkeypatch):
    def earlier_values():
        return len(versions(cloudctl, "shop/")) - 1

    world.put("shop/host", b"first")
    for run, words, typed in ((by_hand, (), "y"), (by_hand, ("--yes",), "n"), (cloudctl, (), "n")):
        world.put("shop/host", b"later")
        answer(monkeypatch, "n")
        assert (by_hand("forget", "--prefix", "shop/").status, earlier_values()) == (1, 1)
        answer(monkeypatch, typed)
        assert (run("forget", "--prefix", "shop/", *words).status, earlier_values()) == (0, 0)
