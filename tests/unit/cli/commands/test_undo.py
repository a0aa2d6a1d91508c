"""``undo``, and the preview that it shares with ``apply``, with the real routes on a simulated cluster."""

import json
import re
import shlex

import click
import pytest

from minicloud.cli.display import output
from minicloud.http.problems import Code
from minicloud.kv.commands import Put, Transaction
from minicloud.web.rewriting.options import UndoOptions
from tests.unit.cli.in_process import SERVER
from tests.unit.cli.real_routes import simulated_cluster, token_file


def values(cloudctl):
    return dict(line.split("\t") for line in cloudctl("list", "--values").out.decode().splitlines())


def named_command(message):
    """Return the arguments of the one command that a message tells the user to run."""
    (command,) = re.findall(r"^  cloudctl (undo .*)$", message, re.MULTILINE)
    return command.split()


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


@pytest.mark.parametrize(
    "arguments",
    [
        "",
        "k --revision 1",
        "--prefix a",
        "--revision 1 --at 1",
        "--revision 0",
        "--revision 9-7",
        "--revision 1-9999",
        "--by ann",
        "--by= --since 1h",
        "--prefix a --since 1h",
        "k --by ann --since 1h",
        "--by ann --since 1h --at 1h",
    ],
)
def test_wrong_arguments_are_usage_errors(cloudctl, arguments):
    assert cloudctl("undo", *arguments.split()).status == 2


@pytest.mark.thorough
def test_a_counter_that_goes_on_counting_does_not_block_a_partial_undo(cloudctl, world, monkeypatch):
    def count_and_confirm(question, err):
        world.apply(Put("shop/orders", b"2"))
        return True

    world.put("shop/orders", b"70")
    world.put("shop/setting", b"good")
    deleted = cloudctl("delete", "--prefix", "shop/").out.split()[-1].decode()
    counted = world.put("shop/orders", b"1")

    refused = cloudctl("undo", "--revision", deleted, "--yes")
    assert (refused.status, world.value("shop/setting")) == (4, None)
    assert f"! shop/orders: (anonymous) changed it in revision {counted}" in refused.err and "--partial" in refused.err
    planned = json.loads(cloudctl("undo", "--revision", deleted, "--partial", "--dry-run", "-o", "json").out)
    assert [(each["key"], each["reason"]) for each in planned["left_out"]] == [("shop/orders", "changed")]

    monkeypatch.setattr(output, "is_interactive", lambda: True)
    monkeypatch.setattr(click, "confirm", count_and_confirm)
    done = cloudctl("undo", "--revision", deleted, "--partial")
    assert (done.status, values(cloudctl)) == (0, {"shop/orders": "2", "shop/setting": "good"})
    assert "! shop/orders is left out: " in done.err and "Left out: 1 key" in done.err


@pytest.mark.thorough
def test_a_partial_undo_that_can_take_back_nothing_is_no_success(cloudctl, world):
    first = str(world.put("k", b"1"))
    world.put("k", b"2")
    for option in ("--yes", "--dry-run"):
        done = cloudctl("undo", "--revision", first, "--partial", option)
        assert done.status == 4 and "Nothing can be undone." in done.out.decode() + done.err
    assert cloudctl("undo", "k", "--at", "0s", "--partial", "--yes").out == b"Nothing to change.\n"


@pytest.mark.thorough
@pytest.mark.parametrize(("changed", "status"), [(["app/a"], 0), (["app/a", "app/b"], 4)])
def test_a_partial_undo_names_the_keys_that_change_during_the_question(cloudctl, world, monkeypatch, changed, status):
    def change_and_confirm(question, err):
        world.apply(*(Put(key, b"meanwhile") for key in changed))
        return True

    world.put("app/a", b"good")
    at = str(world.put("app/b", b"good"))
    cloudctl("delete", "--prefix", "app/")
    monkeypatch.setattr(output, "is_interactive", lambda: True)
    monkeypatch.setattr(click, "confirm", change_and_confirm)
    done = cloudctl("undo", "--prefix", "app/", "--at", at, "--partial")
    assert (done.status, re.findall(r"! (\S+) is left out", done.err)) == (status, changed)
    assert values(cloudctl) == {"app/b": "good"} | dict.fromkeys(changed, "meanwhile")


@pytest.mark.thorough
def test_an_undo_by_author_skips_the_changes_of_colleagues(cloudctl, network, monkeypatch, tmp_path):
    simulated_cluster(network, monkeypatch, with_tokens=True)
    script = ("--token-file", token_file(cloudctl, tmp_path, "script"))
    for key in ("app/a", "app/repaired", "other/c"):
        cloudctl("put", key, "good")
        cloudctl("put", key, "bad", *script)
    cloudctl("put", "app/repaired", "by hand")
    cloudctl("put", "app/new", "by hand")
    undo = ("undo", "--since", "10min", "--prefix", "app/", "--yes", "--by")

    mistyped = cloudctl(*undo, "scirpt")
    assert mistyped.out == b"Nothing to change.\n" and "but by '(admin)', 'script'" in mistyped.err
    assert cloudctl(*undo, "script").status == 4
    done = cloudctl(*undo, "script", "--partial", "-o", "json")
    assert (done.status, json.loads(done.out)["left_out"][0]["by"]) == (0, "(admin)")
    assert values(cloudctl) == {"app/a": "good", "app/new": "by hand", "app/repaired": "by hand", "other/c": "bad"}


@pytest.mark.thorough
def test_an_undo_by_author_works_on_a_busy_cluster(cloudctl, network, monkeypatch, tmp_path):
    world = simulated_cluster(network, monkeypatch, with_tokens=True)
    cloudctl("put", "web/db", "good")
    deploy = ("--token-file", token_file(cloudctl, tmp_path, "deploy"))
    first = cloudctl("put", "web/db", "bad", *deploy).out.split()[-1].decode()
    world.fill(f"shop/{number}" for number in range(1000))  # The script's change is not on the first page.
    for _ in range(12):
        cloudctl("add", "shop/orders")
    undo = ("undo", "--since", "1h", "--yes", "--by")

    for options, status in (((), 1), (("--partial",), 4)):
        mistyped = cloudctl(*undo, "deplyo", *options)
        assert mistyped.status == status and "not by 'deplyo', but by '(admin)', 'deploy'" in mistyped.err
        assert not re.search(r"\. [a-z]", mistyped.err)
    done = cloudctl(*undo, "deploy", "-o", "json")
    assert (done.status, world.value("web/db")) == (0, b"good")
    assert done.err.splitlines() == [
        "~ web/db: bad -> good",
        f"The oldest change to undo is revision {first}.",
        f"Note: {json.loads(done.out)['remark']}",
    ]


@pytest.mark.thorough
def test_a_range_fails_only_if_the_history_may_have_lost_a_revision(cloudctl, world):
    first = world.put("a")
    brief = world.put("alive?ttl=1h")
    undo = ("undo", "--revision", f"{first}-{world.put('b')}")
    assert cloudctl(*undo, "--dry-run").status == 0
    assert cloudctl("undo", "--revision", str(brief), "--partial", "--yes").status == 4
    world.apply(*(Put("counter", b"%d" % number) for number in range(12)))
    refused = cloudctl(*undo, "--yes")
    assert refused.status == 1 and "add --partial" in refused.err
    assert cloudctl(*undo, "--yes", "--partial").out.startswith(b"0 keys written, 2 deleted")


@pytest.mark.thorough
def test_the_command_after_a_delete_works_although_one_step_had_only_expiring_keys(cloudctl, world, monkeypatch):
    monkeypatch.setattr("minicloud.kv.store.MAX_DELETED_KEYS", 2)
    world.fill(["app/a", "app/b"])
    world.put("app/lock?ttl=1h")
    deleted = cloudctl("delete", "--prefix", "app/")
    world.apply(*(Put("counter", b"%d" % number) for number in range(12)))
    assert cloudctl(*named_command(deleted.err), "--yes").out.startswith(b"2 keys written")


@pytest.mark.thorough
def test_a_partial_undo_names_a_revision_that_is_lost_during_the_question(cloudctl, world, monkeypatch):
    def count_and_confirm(question, err):
        world.apply(*(Put("a", b"%d" % number) for number in range(12)))
        return True

    first = world.put("a")
    revisions = f"{first}-{world.put('b')}"
    monkeypatch.setattr(output, "is_interactive", lambda: True)
    monkeypatch.setattr(click, "confirm", count_and_confirm)
    done = cloudctl("undo", "--revision", revisions, "--partial")
    assert (done.status, world.value("b")) == (0, None)
    assert f"! The history lacks changes of revision {first}\n" in done.err


@pytest.mark.thorough
def test_a_partial_undo_names_a_key_that_is_locked_during_the_question(cloudctl, world, monkeypatch):
    def lock_and_confirm(question, err):
        world.ask("POST", "/locks/app/a?ttl=1h")
        return True

    world.fill(["app/a", "app/b"])
    at = str(world.revision())
    cloudctl("delete", "--prefix", "app/")
    monkeypatch.setattr(output, "is_interactive", lambda: True)
    monkeypatch.setattr(click, "confirm", lock_and_confirm)
    done = cloudctl("undo", "--prefix", "app/", "--at", at, "--partial")
    assert (done.status, world.value("app/b")) == (0, b"v") and "! app/a is left alone" in done.err


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("arguments", "status"),
    [
        ("undo app/ --at {} --yes", 3),
        ("undo app --at {} --yes", 3),
        ("history app", 3),
        ("get app/", 3),
        ("get app --at {}", 3),
        ("delete app", 0),
    ],
)
def test_a_folder_instead_of_a_key_gets_a_command_that_works(cloudctl, world, arguments, status):
    at = world.put("app/db", b"good")
    world.put("app/db", b"bad")
    done = cloudctl(*arguments.format(at).split())
    assert (done.status, world.value("app/db")) == (status, b"bad")
    (command,) = re.findall(r"^Hint: .* run 'cloudctl (.*)'\.$", done.err, re.MULTILINE)
    flags = ["--dry-run"] if command.startswith(("undo", "delete")) else []
    assert b"app/db" in cloudctl(*command.split(), *flags).out
    without_folder = cloudctl(*arguments.replace("app", "ap").format(at).split()).err
    general_hints = ["'cloudctl history KEY' shows when it had a value"] if arguments == "get app --at {}" else []
    assert re.findall(r"Hint: ([^.]*)", without_folder) == general_hints


@pytest.mark.thorough
@pytest.mark.parametrize("arguments", ["delete app/", "forget app/", "undo app/ --at 1", "delete --prefix app/"])
def test_a_printed_command_reaches_the_same_cluster(cloudctl, world, monkeypatch, tmp_path, arguments):
    monkeypatch.setattr("minicloud.kv.store.MAX_DELETED_KEYS", 1)
    folder = tmp_path / "our cluster"
    folder.mkdir()
    (folder / "servers").write_text(f"{SERVER}\n")
    (folder / "token").write_text("the-token-of-our-cluster\n")
    monkeypatch.setenv("MINICLOUD_SERVER", "http://other.example:9001")
    for options in (["--server", SERVER], ["--client", str(folder), "--token-file", str(folder / "token")]):
        world.fill(["app/a", "app/b"])
        done = cloudctl(*options, *arguments.split())
        assert re.search(rf"cloudctl \w+ --(prefix|revision) .* {re.escape(shlex.join(options))}", done.err)


@pytest.mark.thorough
def test_a_large_import_and_a_large_delete_name_the_command_that_takes_them_back(
    cloudctl, world, monkeypatch, tmp_path
):
    monkeypatch.setattr("minicloud.cli.commands.transfers.CHUNK_BYTES", 100_000)
    (tmp_path / "keys.env").write_text("".join(f"users/{number}=1\n" for number in range(10_001)))
    imported = cloudctl("import", str(tmp_path / "keys.env"))
    assert "and 10001 deleted" in cloudctl(*named_command(imported.err), "--dry-run").err
    deleted = cloudctl("delete", "--prefix", "users/")
    assert "This took 2 revisions" in deleted.err

    world.put("users/7", b"later")
    assert cloudctl(*named_command(deleted.err), "--yes").status == 4
    done = cloudctl(*named_command(deleted.err), "--yes", "--partial")
    assert done.out.startswith(b"10000 keys written") and world.value("users/7") == b"later"
    assert "... and 9800 more" in done.err and "add --full" in done.err


@pytest.mark.thorough
def test_an_import_that_stops_names_what_it_has_written(cloudctl, world, monkeypatch, tmp_path):
    monkeypatch.setattr("minicloud.cli.commands.transfers.CHUNK_BYTES", 1)
    monkeypatch.setattr("minicloud.cli.commands.transfers._check_largest", lambda client, prepared: None)
    (tmp_path / "keys.env").write_text(f"a=1\nb=2\nc={'x' * (2**20 + 1)}\n")
    failed = cloudctl("import", str(tmp_path / "keys.env"))
    assert (failed.status, values(cloudctl)) == (1, {"a": "1", "b": "2"})
    assert (cloudctl(*named_command(failed.err), "--yes").status, values(cloudctl)) == (0, {})


@pytest.mark.thorough
@pytest.mark.parametrize("options", ["--yes", "--yes -o json", "--check", "--check -o json"])
def test_hidden_values_stay_out_of_a_log(cloudctl, world, tmp_path, options):
    world.put("app/PASSWORD", b"secret-old")
    world.put("app/GONE", b"secret-\xff")
    (tmp_path / "app.env").write_text("PASSWORD=secret-new\nNEW=secret-added\n")
    applied = cloudctl("apply", str(tmp_path / "app.env"), "--prefix", "app/", "--hide-values", *options.split())
    undone = cloudctl("undo", "app/PASSWORD", "--hide-values", *options.replace("check", "dry-run").split())
    for done in (applied, undone):
        log = done.out.decode() + done.err
        assert "app/PASSWORD" in log and not re.search("secret|c2VjcmV0", log)


@pytest.mark.thorough
def test_values_that_do_not_fit_into_a_dry_run_are_fetched(cloudctl, world, tmp_path):
    start = "x" * 900_000
    world.put("app/a", f"{start} old a".encode())
    world.put("app/b", f"{start} old b".encode())
    (tmp_path / "app.env").write_text(f"a={start} new a\nb={start} new b\n")
    applied = cloudctl("apply", str(tmp_path / "app.env"), "--prefix", "app/", "--yes")
    undone = cloudctl("undo", "--revision", applied.out.split()[-1].decode(), "--yes")
    for done in (applied, undone):
        assert all(f"x {words}" in done.err for words in ("old a", "new a", "old b", "new b"))


@pytest.mark.thorough
def test_a_shortened_preview_says_how_to_see_all(cloudctl, world, monkeypatch, tmp_path):
    monkeypatch.setattr("minicloud.cli.checks.confirmation.MAX_SHOWN_CHANGES", 1)
    (tmp_path / "app.env").write_text("a=1\nb=2\n")
    apply = ("apply", str(tmp_path / "app.env"), "--prefix", "app/")
    assert cloudctl(*apply).err.startswith(
        "+ app/a = 1\n... and 1 more\nThis is shortened. To see all of it, add --full."
    )
    assert cloudctl(*apply, "--full", "--yes").err == "+ app/a = 1\n+ app/b = 2\n"


@pytest.mark.thorough
@pytest.mark.parametrize("no_color", ["", "1"])
def test_a_preview_has_colours_on_a_terminal(cloudctl, world, terminal, monkeypatch, no_color):
    monkeypatch.setenv("NO_COLOR", no_color)
    world.put("k", b"old")
    world.put("k", b"new")
    cloudctl("undo", "k", "--dry-run", on=terminal)
    assert click.unstyle(terminal.getvalue()) == "~ k: new -> old\n"
    assert ("\x1b[" in terminal.getvalue()) == (not no_color)


def test_a_plain_preview_keeps_its_lines_on_a_terminal(cloudctl, world, terminal):
    old = "o" * 100
    new = "n" * 100
    world.put("k", old.encode())
    world.put("k", new.encode())
    cloudctl("undo", "k", "--dry-run", "-o", "plain", on=terminal)
    assert terminal.getvalue() == f"~ k: {new} -> {old}\n"


def test_an_undo_of_a_revision_under_a_prefix_says_that_the_other_keys_stay(cloudctl, world):
    world.apply(Transaction(then=(Put("blog/pool", b"6"), Put("shop/pool", b"x"))))
    command = ("undo", "--revision", str(world.revision()), "--prefix", "shop/")
    remark = f"The keys of revision {world.revision()} outside shop/ stay as they are."
    preview = cloudctl(*command, "--dry-run")
    assert remark in preview.err and b"shop/pool" in preview.out and b"blog/" not in preview.out
    assert remark in cloudctl(*command, "--yes").err
    assert values(cloudctl) == {"blog/pool": "6"}
    assert cloudctl(*command, "--at", "1").status == cloudctl(*command, "shop/pool").status == 2


def test_nodes_that_cannot_undo_a_revision_under_a_prefix_need_an_upgrade(cloudctl, world, monkeypatch):
    def refuse_like_0_24(options):
        raise Code.BAD_PARAMETER("expected one of key, revision, revisions, prefix and by")

    monkeypatch.setattr(UndoOptions, "__attrs_post_init__", refuse_like_0_24)
    refused = cloudctl("undo", "--revision", "1", "--prefix", "shop/", "--yes")
    assert refused.status != 0 and "the nodes need an upgrade" in refused.err
