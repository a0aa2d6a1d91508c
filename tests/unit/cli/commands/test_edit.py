"""``edit``, with the real routes on a simulated cluster. ``tests/cluster/test_edit.py`` has a real terminal."""

import json
import os
import shlex
import sys
import tempfile

import click
import pytest

from minicloud.cli.commands import edit
from minicloud.cli.editing import draft_file
from minicloud.cli.editing.editor_command import Editor
from minicloud.client import TwistedClient
from tests.unit.cli.in_process import RecordingTerminal
from tests.unit.cli.real_routes import simulated_cluster, token_file, versions

pytestmark = pytest.mark.medium

SHOP = {"db/host": "db-old", "db/password": "hunter2", "flags.json": '{"cart": true}', "legacy": "unused"}


@pytest.fixture(autouse=True)
def drafts(monkeypatch, tmp_path):
    """The temporary folder."""
    folder = tmp_path / "temporary files"
    folder.mkdir()
    monkeypatch.setattr(tempfile, "tempdir", str(folder))
    monkeypatch.setenv("VISUAL", sys.executable)
    return folder


@pytest.fixture
def shop(world):
    for name, value in SHOP.items():
        world.put(f"shop/{name}", value.encode())
    return world


@pytest.fixture
def editor(monkeypatch):
    """Return a function that scripts the editor's runs. Each is a list of steps: a text to replace
    with its replacement, or a function to call.
    """
    runs = []

    def run_editor(_editor, path):
        for step in runs.pop(0):
            if callable(step):
                step()
            else:
                old, new = step
                assert old.encode() in path.read_bytes()
                path.write_bytes(path.read_bytes().replace(old.encode(), new.encode()))

    monkeypatch.setattr(draft_file, "run_editor", run_editor)
    yield lambda *scripted: runs.extend(scripted)
    assert not runs


def answers(monkeypatch, *typed):
    """Answer the questions in turn. An exception is raised instead of typed."""
    waiting = list(typed)

    def ask(_question):
        if isinstance(waiting[0], BaseException):
            raise waiting[0]
        return waiting.pop(0)

    monkeypatch.setattr("sys.stdin", RecordingTerminal())
    monkeypatch.setattr("click.termui.visible_prompt_func", ask)


def stored(cloudctl):
    lines = map(json.loads, cloudctl("export", "shop/").out.splitlines())
    return {line["key"].removeprefix("shop/"): line["value"] for line in lines}


def directories_in(drafts):
    """On Windows, the files that capture the output are in the temporary folder, too."""
    return [path for path in drafts.iterdir() if path.is_dir()]


def kept_text(done, drafts):
    (path,) = drafts.glob("*/*")
    assert f"kept in {path}\n" in done.err
    return path.read_text()


def suggested(done):
    """Return the arguments of the command that continues."""
    return shlex.split(done.err.rpartition(": cloudctl ")[2].splitlines()[0])


def test_a_folder_is_written_in_one_revision_without_touching_a_colleagues_keys(cloudctl, shop, editor, drafts):
    def colleague():
        shop.put("shop/flags.json", b"{}")
        shop.put("shop/theirs", b"1")

    editor([("db-old", "db-new"), ("hunter2", "hunter3"), ("legacy: unused", "workers: 8"), colleague])
    done = cloudctl("edit", "shop/", "--yes", "-m", "new database", "-o", "json", "--hide-secrets")
    result = json.loads(done.out)
    assert (done.status, result["written"], result["deleted"], len(result["revisions"])) == (0, 3, 1, 1)
    assert "db-old -> db-new" in done.err and "hunter" not in done.err
    mine = {"db/host": "db-new", "db/password": "hunter3", "workers": "8"}
    assert stored(cloudctl) == mine | {"flags.json": "{}", "theirs": "1"}
    assert versions(cloudctl, "shop/workers") == [("shop/workers", "8", "new database")]
    assert not directories_in(drafts)


@pytest.mark.thorough(but_first=1)
@pytest.mark.parametrize("name", ["db/host", "legacy", "workers"], ids=["changed", "deleted", "added"])
def test_a_conflict_writes_nothing_and_keeps_only_the_changes(cloudctl, shop, editor, drafts, name):
    def colleague():
        shop.put(f"shop/{name}", b"theirs")
        shop.put("shop/db/password", b"rotated")

    editor([("db-old", "db-new"), ("legacy: unused", "workers: 8"), colleague])
    done = cloudctl("edit", "shop/", "--yes", "-m", "it's mine")
    theirs = SHOP | {name: "theirs", "db/password": "rotated"}
    assert (done.status, stored(cloudctl)) == (4, theirs)
    assert done.err.startswith(f"cloudctl: The key 'shop/{name}' has changed")
    assert "Still to delete: 'shop/legacy'" in done.err
    assert "hunter2" not in kept_text(done, drafts)

    assert cloudctl(*suggested(done), "--yes").status == 0
    assert stored(cloudctl) == theirs | {"db/host": "db-new", "workers": "8"}
    assert versions(cloudctl, "shop/workers")[0][2] == "it's mine"


@pytest.mark.thorough
def test_a_change_during_the_question_is_a_conflict_too(cloudctl, shop, editor, drafts, monkeypatch):
    answers(monkeypatch)
    monkeypatch.setattr("click.termui.visible_prompt_func", lambda _: shop.put("shop/db/host", b"theirs") and "y")
    editor([("db-old", "db-new\n")])
    done = cloudctl("edit", "shop/db/host")
    assert (done.status, kept_text(done, drafts)) == (4, "db-new")
    assert "'shop/db/host'" in done.err and "again" not in done.err
    assert "cloudctl history shop/db/host --diff" in done.err
    assert (cloudctl(*suggested(done)).status, stored(cloudctl)["db/host"]) == (0, "db-new")
    assert cloudctl(*suggested(done)).status == 4  # It replaces only the change that the user was told of.


@pytest.mark.thorough
def test_a_conflict_names_every_key_that_continuing_would_overwrite(cloudctl, shop, editor):
    def colleague():
        shop.ask("DELETE", "/kv/shop/db/host")
        for name in ("db/password", "flags.json"):
            shop.put(f"shop/{name}", b"theirs")

    editor([("db-old", "db-new"), ("hunter2", "mine"), ("unused", "used"), colleague])
    done = cloudctl("edit", "shop/", "--yes")
    assert "somebody has changed 'shop/db/host', 'shop/db/password', and" in done.err
    history = done.err.partition("theirs first, run 'cloudctl ")[2].partition("'")[0]
    assert b"shop/db/password" in cloudctl(*shlex.split(history)).out


@pytest.mark.thorough
def test_broken_json_is_named_before_the_question_and_a_no_keeps_the_value(cloudctl, shop, editor, monkeypatch):
    answers(monkeypatch, "n", "n")
    editor([("true}", "true,}\n")])
    done = cloudctl("edit", "shop/flags.json")
    assert (done.status, stored(cloudctl)) == (1, SHOP)
    assert done.err.index("no longer valid JSON") < done.err.index("Nothing was changed")
    assert cloudctl(*suggested(done)).status == 0
    assert stored(cloudctl)["flags.json"] == '{"cart": true,}'


@pytest.mark.thorough
def test_the_editor_opens_again_after_an_error_and_after_a_no(cloudctl, shop, editor, drafts, monkeypatch):
    answers(monkeypatch, "", "n", "y", "y")
    editor([("hunter2", "a #b")], [("a #b", "'a #c'")], [("#c", "#d")])
    done = cloudctl("edit", "shop/")
    assert (done.status, stored(cloudctl)) == (0, SHOP | {"db/password": "a #d"})
    assert "line 5: YAML would drop" in done.err
    assert not directories_in(drafts)


@pytest.mark.thorough
def test_a_file_that_does_not_parse_is_kept_whole(cloudctl, shop, editor, drafts):
    editor([("db-old", "[db-new")])
    done = cloudctl("edit", "shop/", "--yes")
    assert (done.status, stored(cloudctl)) == (1, SHOP)
    assert "[db-new" in kept_text(done, drafts) and "hunter2" in kept_text(done, drafts)
    assert "--merge" not in done.err


@pytest.mark.thorough
def test_ctrl_c_at_the_question_keeps_the_changes(cloudctl, shop, editor, drafts, monkeypatch):
    answers(monkeypatch, KeyboardInterrupt())
    editor([("db-old", "db-new")])
    done = cloudctl("edit", "shop/")
    assert (done.status, stored(cloudctl)) == (130, SHOP)
    assert "db-new" in kept_text(done, drafts)


@pytest.mark.thorough
def test_what_is_saved_during_the_question_is_kept(cloudctl, shop, editor, drafts, monkeypatch):
    answers(monkeypatch)
    monkeypatch.setattr(
        "click.termui.visible_prompt_func", lambda _: next(drafts.glob("*/*")).write_text("late") and "y"
    )
    editor([("db-old", "db-new")])
    done = cloudctl("edit", "shop/db/host")
    assert (stored(cloudctl)["db/host"], kept_text(done, drafts)) == ("db-new", "late")
    assert (cloudctl(*suggested(done)).status, stored(cloudctl)["db/host"]) == (0, "late")


@pytest.mark.thorough
def test_a_full_disk_keeps_the_whole_text(cloudctl, shop, editor, drafts, monkeypatch):
    def fail(*_arguments):
        raise OSError("no room")

    def stop():
        monkeypatch.setattr(draft_file.DraftFile, "_replace", fail)
        raise click.ClickException("the editor has failed")

    editor([("db-old", "db-new"), stop])
    done = cloudctl("edit", "shop/", "--yes")
    assert "db-new" in kept_text(done, drafts) and "--merge" not in done.err
    assert "cannot create a file for the editor: no room" in cloudctl("edit", "shop/", "--yes").err


@pytest.mark.thorough
@pytest.mark.parametrize("key", ["shop/", "shop/db/host"])
def test_an_unchanged_or_emptied_file_writes_nothing_and_is_deleted(cloudctl, shop, editor, drafts, monkeypatch, key):
    editor([], [], [lambda: next(drafts.glob("*/*")).write_bytes(b"")])
    revision = shop.revision()
    outcomes = []
    for at_once_s in (float("inf"), 0, float("inf")):
        monkeypatch.setattr(edit, "AT_ONCE_S", at_once_s)
        done = cloudctl("edit", key, "--yes")
        outcomes.append((done.status, "code --wait" in done.err))
    assert outcomes == [(0, True), (0, False), (0, False)]
    assert (shop.revision(), directories_in(drafts)) == (revision, [])


@pytest.mark.thorough
def test_what_cannot_be_written_is_refused_before_the_editor_opens(cloudctl, shop, editor, drafts):
    shop.put("binary", b"\xff")
    shop.put("mixed", b"a\r\nb\n")
    shop.put("brief?ttl=1h", b"1")
    for key, status, words in (
        ("none/", 3, "No key begins"),
        ("shop", 3, "cloudctl edit shop/"),
        ("binary", 1, "not text"),
        ("mixed", 1, "mixed line ends"),
        ("brief", 4, "has a TTL"),
    ):
        done = cloudctl("edit", key, "--yes")
        assert done.status == status and words in done.err
    unattended = cloudctl("edit", "shop/")
    assert unattended.status == 2 and "--yes" in unattended.err
    assert not directories_in(drafts)


@pytest.mark.thorough
def test_locks_expiring_keys_markers_and_flags_stay_as_they_are(cloudctl, shop, editor):
    shop.put("shop/visit?ttl=1h", b"1")
    shop.put("shop/db/", b"")
    session = json.loads(shop.ask("PUT", "/v1/session/create").body)["ID"]
    shop.ask("PUT", f"/v1/kv/shop/leader?acquire={session}", body=b"me")
    shop.ask("PUT", "/v1/kv/shop/db/host?flags=7", body=b"db-old")
    editor([("db-old", "db-new"), ("is a lock: 'leader'", ""), ("is a lock: 'visit'", "")])
    assert cloudctl("edit", "shop/", "--yes").out.startswith(b"1 key written, 0 deleted")
    assert json.loads(shop.ask("GET", "/v1/kv/shop/db/host").body)[0]["Flags"] == 7


@pytest.mark.thorough
def test_a_lost_fence_writes_nothing(cloudctl, shop, editor, drafts):
    editor([("db-old", "db-new")])
    done = cloudctl("edit", "shop/", "--yes", "--fence", "deploy:1")
    assert cloudctl(*suggested(done), "--yes").status == 4
    assert (done.status, stored(cloudctl)) == (4, SHOP)
    assert "db-new" in kept_text(done, drafts)


@pytest.mark.thorough
def test_the_options_for_the_display_apply(cloudctl, shop, editor, monkeypatch):
    def preview(new_value, *options):
        editor([(stored(cloudctl)["db/password"], new_value)])
        monkeypatch.setattr("sys.stderr.isatty", lambda: True)
        return cloudctl("edit", "shop/db/password", "--yes", *options).err

    assert "first" not in preview("first")
    assert "second" in preview("second", "--show-secrets")
    assert "****" not in preview("third", "--hide-values")
    assert "x" * 3000 not in preview("x" * 3000, "--show-secrets")
    assert "y" * 3000 in preview("y" * 3000, "--show-secrets", "--full")


@pytest.mark.thorough
@pytest.mark.parametrize("name", ["shop/", "shop/host"])
def test_a_missing_token_is_named_before_the_editor_opens(cloudctl, network, editor, monkeypatch, name):
    simulated_cluster(network, monkeypatch, with_tokens=True)
    assert cloudctl("put", "shop/host", "db").status == 0
    monkeypatch.delenv("AUTH_TOKEN")
    assert cloudctl("get", "shop/host").status == 0
    refused = cloudctl("edit", name, "--yes")
    assert refused.status != 0
    assert "token" in refused.err


def test_a_token_needs_only_the_keys_that_it_changes(cloudctl, network, editor, drafts, monkeypatch, tmp_path):
    simulated_cluster(network, monkeypatch, with_tokens=True)
    for name, value in SHOP.items():
        cloudctl("put", f"shop/{name}", value)
    token = ("--token-file", token_file(cloudctl, tmp_path, "db", "--prefix", "shop/db/", "--read-prefix", "shop/"))
    editor([("db-old", "db-new")], [("hunter2", "hunter3")], [("unused", "mine")])
    assert cloudctl("edit", "shop/", "--yes", *token).status == 0
    assert cloudctl("edit", "shop/db/password", "--yes", *token).status == 0
    refused = cloudctl("edit", "shop/", "--yes", *token)
    assert refused.status == 1 and "mine" in kept_text(refused, drafts)
    assert stored(cloudctl) == SHOP | {"db/host": "db-new", "db/password": "hunter3"}


def crash():
    raise click.ClickException("the editor has failed")


@pytest.mark.thorough
def test_a_second_name_is_named_before_the_question_and_written_with_yes(cloudctl, shop, editor, monkeypatch):
    answers(monkeypatch, "n", "n")
    editor([("legacy", "DB_HOST")], [("legacy", "DB_HOST")])
    declined = cloudctl("edit", "shop/")
    assert declined.err.index("'shop/DB_HOST', 'shop/db/host'") < declined.err.index("Nothing was changed")
    assert "same variable DB_HOST" in cloudctl("edit", "shop/", "--yes").err
    assert "DB_HOST" in stored(cloudctl)


@pytest.mark.thorough
def test_each_run_of_a_graphical_editor_waits_for_its_window(cloudctl, shop, editor, drafts, monkeypatch):
    saved_before_answer = iter([("first", ""), ("first", "n"), ("first", "y"), ("second", ""), ("second", "y")])

    def ask(_question):
        text, answer = next(saved_before_answer)
        next(drafts.glob("*/*")).write_text(text)
        return answer

    answers(monkeypatch)
    monkeypatch.setattr("click.termui.visible_prompt_func", ask)
    monkeypatch.setattr(edit, "find_editor", lambda: Editor(command=[], name="code"))
    editor([], [])
    done = cloudctl("edit", "shop/db/host")
    assert (done.status, stored(cloudctl)["db/host"], directories_in(drafts)) == (0, "second", [])


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("command", "options", "has_hint"),
    [(["code"], ["--yes"], True), (["sed"], [], True), (["vim"], [], False), (["vim", "-g"], ["--yes"], True)],
)
def test_otherwise_an_unchanged_file_gets_no_question(cloudctl, shop, editor, monkeypatch, command, options, has_hint):
    answers(monkeypatch)
    monkeypatch.setattr(edit, "find_editor", lambda: Editor(command=command, name=command[0]))
    editor([])
    done = cloudctl("edit", "shop/", *options)
    assert (done.status, "code --wait" in done.err) == (0, has_hint)


@pytest.mark.thorough
@pytest.mark.parametrize(("method", "query", "flags"), [("PUT", "?flags=7", 7), ("DELETE", "", 0)])
def test_continuing_keeps_the_flags_if_the_key_still_exists(cloudctl, shop, editor, method, query, flags):
    editor([("unused", "mine"), lambda: shop.ask(method, f"/v1/kv/shop/legacy{query}")])
    done = cloudctl("edit", "shop/legacy", "--yes", "--hide-values")
    assert "--diff --hide-values" in done.err
    assert (cloudctl(*suggested(done)).status, stored(cloudctl)["legacy"]) == (0, "mine")
    assert json.loads(shop.ask("GET", "/v1/kv/shop/legacy").body)[0]["Flags"] == flags


@pytest.mark.thorough
@pytest.mark.parametrize("option", ["--hide-values", "--hide-secrets"])
def test_continuing_hides_what_the_edit_hides(cloudctl, shop, editor, option):
    editor([("hunter2", "hunter3"), lambda: shop.put("shop/db/password", b"rotated")])
    done = cloudctl("edit", "shop/", "--yes", option)
    assert f"--diff {option}" in done.err
    continued = cloudctl(*suggested(done), "--yes")
    assert continued.status == 0 and "hunter" not in continued.err


@pytest.mark.thorough
@pytest.mark.parametrize("ending", [crash, ("unused", "[unused")], ids=["changes", "whole text"])
def test_a_kept_file_comes_with_the_keys_that_it_would_revert(cloudctl, shop, editor, ending):
    editor([("hunter2", "mine"), ("db-old", "db-new"), lambda: shop.put("shop/db/password", b"rotated"), ending])
    done = cloudctl("edit", "shop/", "--yes")
    assert done.status == 1 and "somebody has changed 'shop/db/password', and" in done.err


@pytest.mark.thorough
def test_a_key_that_already_has_the_kept_value_is_not_named(cloudctl, shop, editor):
    editor([("hunter2", "mine"), lambda: shop.put("shop/db/password", b"mine"), crash])
    assert "Hint" not in cloudctl("edit", "shop/", "--yes").err


@pytest.mark.thorough
def test_the_changes_are_kept_before_the_cluster_is_asked_about_them(cloudctl, shop, editor, drafts, monkeypatch):
    def give_up_waiting(*_arguments):
        assert "hunter2" not in next(drafts.glob("*/*")).read_text()
        raise KeyboardInterrupt

    editor([("db-old", "db-new"), lambda: monkeypatch.setattr(TwistedClient, "pages", give_up_waiting), crash])
    done = cloudctl("edit", "shop/", "--yes")
    assert "db-new" in kept_text(done, drafts) and "others may have changed" in done.err


@pytest.mark.thorough
@pytest.mark.parametrize("folder", ["-old", "東京\u3000本社"], ids=["like an option", "unusual space"])
def test_suggested_commands_find_an_awkward_name(cloudctl, world, editor, folder):
    cloudctl("put", "--", f"{folder}/host", "db-old")
    editor([("db-old", "db-new"), crash])
    assert cloudctl(*suggested(cloudctl("edit", "--yes", "--", f"{folder}/host"))).status == 0
    listing = cloudctl("get", "--", folder).err.partition("run 'cloudctl ")[2].rpartition("'")[0]
    assert b"db-new" in cloudctl(*shlex.split(listing)).out


REAL_EDITOR = """
import sys
from pathlib import Path
status, path = sys.argv[1:]
Path(path).write_bytes(b"\\xef\\xbb\\xbf" + Path(path).read_bytes().replace(b"db-old", b"db-new").replace(b"\\n", b"\\r\\n"))
print("the editor's own output")
sys.exit(int(status))
"""
"""Saves like Notepad."""


@pytest.mark.thorough
def test_a_real_editor_writes_only_if_it_succeeds(cloudctl, shop, drafts, monkeypatch, tmp_path):
    script = tmp_path / "my editor.py"
    script.write_text(REAL_EDITOR)
    monkeypatch.setenv("VISUAL", f'"{sys.executable}" "{script}" 1')
    failed = cloudctl("edit", "shop/", "--yes")
    assert (failed.status, stored(cloudctl)) == (1, SHOP)
    assert "ended with status 1" in failed.err and "db-new" in kept_text(failed, drafts)
    if os.name == "posix":
        assert [path.stat().st_mode & 0o777 for path in sorted(drafts.rglob("*"))] == [0o700, 0o600]

    monkeypatch.setenv("VISUAL", f'"{sys.executable}" "{script}" 0')
    assert json.loads(cloudctl("edit", "shop/", "--yes", "-o", "json").out)["written"] == 1
    assert stored(cloudctl) == SHOP | {"db/host": "db-new"}


@pytest.mark.thorough(but_first=1)
@pytest.mark.parametrize("key", ["shop/", "shop/db/host"])
def test_a_note_that_cannot_be_quoted_is_left_out_of_the_command_that_continues(cloudctl, shop, editor, key):
    editor([("db-old", "db-new"), lambda: shop.put("shop/db/host", b"theirs")])
    done = cloudctl("edit", key, "--yes", "-m", "two\nlines")
    assert "Your note cannot be quoted" in done.err
    assert "-m" not in suggested(done)
    assert cloudctl(*suggested(done), *(["--yes"] if key == "shop/" else [])).status == 0
    assert shop.value("shop/db/host") == b"db-new"


def test_a_pasted_no_break_space_is_refused(cloudctl, shop, editor):
    editor([("db-old", "db-new\xa0")])
    assert "found a no-break space" in cloudctl("edit", "shop/", "--yes").err
    assert shop.value("shop/db/host") == b"db-old"


def test_a_value_that_the_file_has_with_a_tag_does_not_get_in_the_way(cloudctl, shop, editor):
    shop.put("shop/faq", b"Q:\tWhy")
    editor([("db-old", "db-new")])
    assert cloudctl("edit", "shop/", "--yes").status == 0
    assert (shop.value("shop/db/host"), shop.value("shop/faq")) == (b"db-new", b"Q:\tWhy")
