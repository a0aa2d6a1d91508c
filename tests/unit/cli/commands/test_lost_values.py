"""The warnings about changes that cannot be undone, mostly on a simulated cluster."""

import json
import sys

import pytest

from minicloud.cli.checks.history_rules import WARNING_TIMEOUT_S
from minicloud.cli.commands import transfers
from minicloud.cli.editing import draft_file
from minicloud.kv.commands import PutMany
from minicloud.node.quotas import history_limit
from tests.support.scripted_servers import document, problem, raw, silence
from tests.unit.cli.in_process import SERVER, answer, pipe_in
from tests.unit.cli.real_routes import ADMIN_TOKEN, simulated_cluster

FULL = "the history is full"
LIMIT_BYTES = 100_000
MANY = [f"app/old/{number}" for number in range(30)]
"""With values of LARGE, these keys overflow the history."""
LARGE = b"x" * 4000
GIB = 2**30


@pytest.fixture
def world(network, monkeypatch):
    """A cluster with tokens and a small history."""
    monkeypatch.setattr(history_limit, "MAX_HISTORY_BYTES", LIMIT_BYTES)
    return simulated_cluster(network, monkeypatch, with_tokens=True)


def store(world, keys, value=LARGE):
    world.apply(PutMany(tuple((key, value, 0) for key in keys)))


def limit_token(cloudctl, monkeypatch):
    monkeypatch.setenv("AUTH_TOKEN", cloudctl("token", "create", "app", "--prefix", "app/").out.decode().strip())


def replace_large_values(_editor, path):
    path.write_bytes(path.read_bytes().replace(LARGE, b"new"))


def pipe_keys(monkeypatch, keys):
    pipe_in(monkeypatch, json.dumps(dict.fromkeys(keys, "new")).encode())


@pytest.mark.thorough(but_first=1)
@pytest.mark.parametrize("setting", ["plain", "a key without history", "limited token"])
@pytest.mark.parametrize(
    "command",
    [
        "delete --prefix app/old/",
        "import - --overwrite",
        "apply - --prefix app/old/ --yes",
        "edit app/old/ --yes",
        "copy app/other/ app/old/ --exact --yes",
        "move app/old/ app/new/ --yes",
        "undo --revision {} --yes",
    ],
)
def test_a_change_that_overflows_the_history_says_so(cloudctl, by_hand, world, monkeypatch, command, setting):
    store(world, ["app/other/a"])
    store(world, MANY)
    created = world.revision()
    if setting == "a key without history":
        cloudctl("history-rule", "set", "app/old/0", "--raw-prefix", "--versions", "0")
    if setting == "limited token":
        limit_token(cloudctl, monkeypatch)
    pipe_keys(monkeypatch, MANY)
    monkeypatch.setenv("VISUAL", sys.executable)
    monkeypatch.setattr(draft_file, "run_editor", replace_large_values)
    done = by_hand(*command.format(created).split())
    assert done.status == 0
    assert FULL in done.err and "cannot revert all" in done.err and "other keys" in done.err


@pytest.mark.thorough(but_first=1)
@pytest.mark.parametrize("is_limited", [False, True])
@pytest.mark.parametrize("command", ["delete --prefix {}", "import - --overwrite"])
def test_a_history_that_is_merely_full_is_not_blamed(cloudctl, by_hand, world, monkeypatch, command, is_limited):
    cloudctl("history-rule", "set", "app/mixed/b", "--raw-prefix", "--versions", "0")
    store(world, MANY)
    cloudctl("delete", "--prefix", "app/")
    if is_limited:
        limit_token(cloudctl, monkeypatch)
    for folder, warnings in (("app/kept/", 0), ("app/mixed/", 1)):
        keys = [f"{folder}a", f"{folder}b"]
        store(world, keys, b"old")
        pipe_keys(monkeypatch, keys)
        said = by_hand(*command.format(folder).split()).err
        assert FULL not in said and said.count("Warning") == said.count("keeps nothing") == warnings


@pytest.mark.thorough
def test_a_script_that_is_promised_a_whole_undo_gets_both_warnings(cloudctl, world, monkeypatch):
    monkeypatch.setattr(transfers, "CHUNK_BYTES", 500)
    cloudctl("history-rule", "set", "app/old/0", "--raw-prefix", "--versions", "0")
    pipe_keys(monkeypatch, MANY)
    assert cloudctl("import", "-").err.startswith("This took"), "new keys lose nothing"
    store(world, MANY)
    pipe_keys(monkeypatch, MANY)
    said = cloudctl("import", "-", "--overwrite").err
    assert FULL in said and "keeps nothing for 'app/old/0'" in said
    assert said.splitlines()[-1].startswith("  cloudctl undo --revision")


@pytest.mark.medium
def test_a_dry_run_says_why_values_are_missing(cloudctl, world):
    bearer = {"Authorization": f"Bearer {ADMIN_TOKEN}"}

    def causes_after(keys):
        store(world, keys, b"new")
        planned = world.ask("POST", f"/undo?revisions={world.revision()}&partial&dry_run", bearer).json
        return planned["keys_without_history"], planned["history_overflowed"]

    cloudctl("history-rule", "set", "vault/", "--versions", "0")
    store(world, [*MANY, "vault/a", "small/a"])
    assert causes_after(MANY) == ([], True)
    assert causes_after(["vault/a", "small/a"]) == (["vault/a"], False)


def deleted(*revisions):
    return document({"deleted": 20, "revision": revisions[-1], "revisions": revisions})


def status(used_bytes, revision=1000):
    """A history that is full has just overflowed."""
    sizes = {"history_bytes": used_bytes, "max_history_bytes": GIB}
    return document(sizes | {"revision": revision, "history_overflow_revision": revision if used_bytes else 0})


def rules(versions=10):
    listed = [{"prefix": "", "versions": versions, "age": "30d"}]
    return document({"rules": listed, "history_bytes": 0, "max_history_bytes": GIB})


def planned(**fields):
    return document({"written": 0, "deleted": 0, "revision": 9, "changes": []} | fields)


def test_a_script_sends_one_request_for_one_revision(cloudctl, network):
    network.serve(SERVER, always=deleted(9))
    assert (cloudctl("delete", "--prefix", "a/").err, len(network.seen)) == ("", 1)


def test_a_script_keeps_its_undo_command_if_no_history_is_kept(cloudctl, network):
    network.serve(SERVER, deleted(8, 9), rules(versions=0), status(0))
    said = cloudctl("delete", "--prefix", "a/").err
    assert "keeps nothing for 'a/'" in said and "undo --revision 8-9" in said


def test_the_check_waits_until_the_history_has_settled_and_covers_all_revisions(cloudctl, network):
    settling = (status(0, revision=1), status(2 * GIB), status(GIB))
    dry_runs = (planned(), planned(unknown_revisions=[600], history_overflowed=True))
    network.serve(SERVER, deleted(*range(1, 601)), rules(), *settling, rules(), *dry_runs)
    assert f"{FULL} at 1.0 GiB, so undo cannot" in cloudctl("delete", "--prefix", "a/").err


@pytest.mark.parametrize("failure", [silence, problem(403, "forbidden"), raw(200, b"<html>")])
@pytest.mark.parametrize("seen_bytes", [None, GIB, 2 * GIB])
def test_a_check_that_fails_does_not_fail_the_change(by_hand, network, seen_bytes, failure):
    seen = [] if seen_bytes is None else [status(seen_bytes)]
    network.serve(SERVER, deleted(9), rules(), *seen, always=failure)
    network.pings[SERVER] = raw(204)
    done = by_hand("delete", "--prefix", "a/")
    assert done.status == 0 and "undo --revision 9" in done.err
    assert ("undo may not be able" in done.err) == bool(seen)
    assert network.clock.seconds() < 3 * WARNING_TIMEOUT_S


def test_ctrl_c_during_the_check_leaves_the_undo_command(by_hand, network):
    network.serve(SERVER, deleted(9), rules(), silence)
    done = by_hand("delete", "--prefix", "a/", interrupted_after_s=0.5)
    assert done.status == 130 and "undo --revision 9" in done.err


def test_an_undo_names_a_key_without_history_before_its_question(cloudctl, by_hand, world, monkeypatch):
    cloudctl("history-rule", "set", "vault/", "--versions", "0")
    store(world, ["vault/seed"])
    answer(monkeypatch, "n")
    said = by_hand("undo", "vault/seed").err
    assert said.index("keeps nothing for 'vault/seed'") < said.index("[y/N]")


def test_a_limited_token_is_told_that_an_undo_may_delete_for_good(cloudctl, by_hand, world, monkeypatch):
    store(world, ["app/new", "app/changed"], b"one")
    store(world, ["app/changed"], b"two")
    limit_token(cloudctl, monkeypatch)
    answer(monkeypatch, "n")
    said = by_hand("undo", "app/new").err
    assert said.index("deleted for good") < said.index("[y/N]")
    answer(monkeypatch, "n")
    assert "for good" not in by_hand("undo", "app/changed").err
    assert "for good" not in by_hand("undo", "app/new", "--yes").err


def test_an_undo_warns_of_deletes_beyond_its_preview(by_hand, network, monkeypatch):
    network.serve(SERVER, planned(deleted=1), rules(versions=0))
    answer(monkeypatch, "n")
    assert "deleted for good" in by_hand("undo", "--revision", "9").err


@pytest.mark.thorough(but_first=1)
@pytest.mark.parametrize(
    "selection", ["--revision {moved}", "--prefix app --raw-prefix --at {before}", "--by (admin) --since {before}"]
)
def test_a_partial_undo_of_a_move_warns_before_its_question(cloudctl, world, monkeypatch, selection):
    store(world, MANY)
    before = world.revision()
    moved = json.loads(cloudctl("move", "app/old/", "app-v2/", "--yes", "-o", "json").out)["revision"]
    answer(monkeypatch, "n")
    said = cloudctl("undo", "--partial", "--hide-values", *selection.format(before=before, moved=moved).split()).err
    assert said.index("the only copy") < said.index("[y/N]")


@pytest.mark.thorough
def test_a_partial_undo_that_cannot_be_of_a_move_gets_no_warning(cloudctl, world):
    store(world, MANY)
    created = world.revision()
    store(world, MANY[:1], b"changed")
    assert "Warning" not in cloudctl("undo", "--revision", str(created), "--partial", "--dry-run").err
    removed = json.loads(cloudctl("delete", "--prefix", "app/", "-o", "json").out)["revision"]
    assert "Warning" not in cloudctl("undo", "--revision", str(removed), "--partial", "--dry-run").err
