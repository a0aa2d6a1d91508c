"""``apply`` of a directory, with the real routes on a simulated cluster."""

import json
import os
import re
import sys
from pathlib import Path

import pytest
from msgspec import Struct

from minicloud.web.routes import apply as apply_route
from tests.unit.cli.commands.stored_keys import stored
from tests.unit.cli.real_routes import simulated_cluster, token_file

pytestmark = pytest.mark.medium

needs_links = pytest.mark.skipif(sys.platform == "win32", reason="symbolic links need a privilege")

FILES = {"shop.yaml": "db:\n  host: db1\n", "eu/blog.json": '{"size": 9}'}
KEYS = {"p/shop/db/host": "db1", "p/eu/blog/size": "9"}


@pytest.fixture(autouse=True)
def directory(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    write(FILES)


def write(files):
    for name, content in files.items():
        path = Path("settings", name)
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(content.encode() if isinstance(content, str) else content)


def shown(name):
    return str(Path("settings", name))


def apply(cloudctl, *options):
    return cloudctl("apply", "settings", "--prefix", "p/", "--yes", *options)


def refusal(cloudctl, world, *options, status=1):
    revision = world.revision()
    refused = apply(cloudctl, *options)
    assert (refused.status, world.revision()) == (status, revision), refused.err
    return refused.err


def test_each_file_owns_its_prefix_and_all_are_one_revision(cloudctl, world):
    others = {"p/motd": "1", "p/shop2/old": "1", "p/eu/other/old": "1", "shop/old": "1"}
    for key in (*others, "p/shop/old", "p/eu/blog/old"):
        world.put(key, b"1")
    world.put("p/shop/alive?ttl=1h", b"1")
    assert apply(cloudctl, "--check").status == 4
    revision = world.revision()
    assert apply(cloudctl, "-m", "deploy").out == f"2 keys written, 2 deleted, revision {revision + 1}\n".encode()
    assert stored(cloudctl) == KEYS | others | {"p/shop/alive": "1"}
    assert apply(cloudctl, "--check").status == 0
    versions = json.loads(cloudctl("history", "--revision", str(revision + 1), "-o", "json").out)["versions"]
    assert [version["note"] for version in versions] == ["deploy"] * 4


def test_without_a_prefix_the_paths_are_the_prefixes(cloudctl, world):
    assert cloudctl("apply", "settings" + os.sep, "--no-prefix", "--yes").status == 0
    assert stored(cloudctl) == {"shop/db/host": "db1", "eu/blog/size": "9"}


def test_only_prune_deletes_the_keys_of_a_removed_file(cloudctl, world):
    apply(cloudctl)
    world.put("p2/other", b"1")
    world.put("p/alive?ttl=1h", b"1")
    Path("settings/shop.yaml").unlink()
    assert (apply(cloudctl, "--check").status, apply(cloudctl, "--check", "--prune").status) == (0, 4)
    assert apply(cloudctl, "--prune").status == 0
    assert stored(cloudctl) == {"p/eu/blog/size": "9", "p2/other": "1", "p/alive": "1"}


@pytest.mark.parametrize(
    ("words", "message"),
    [
        (("settings",), "needs --prefix or --no-prefix"),
        (("settings", "--prefix", "p/", "--no-prefix"), "not both"),
        (("settings", "--no-prefix", "--prune"), "--prune deletes keys under --prefix"),
        (("settings", "--prefix", "p/", "--prune", "--merge"), "--prune or --merge"),
        (("settings", "--prefix", "p/", "--only", "shop/"), "--only"),
        (("settings", "--prefix", "p/", "--format", "yaml"), "the same extension"),
        (("settings/shop.yaml", "--prefix", "p/", "--prune"), "--prune needs a directory"),
        (("settings/shop.yaml", "--no-prefix"), "--no-prefix needs a directory"),
        (("-", "--prefix", "p/", "--prune"), "--prune needs a directory"),
        (("setings", "--prefix", "p/", "--prune"), "cannot read 'setings'"),
        (("setings", "--no-prefix"), "cannot read 'setings'"),
    ],
)
def test_usage_errors(cloudctl, words, message):
    refused = cloudctl("apply", *words, "--yes")
    assert (refused.status, message in refused.err) == (2, True), refused.err


@pytest.mark.parametrize("options", [(), ("--prune",)])
def test_a_reviewed_plan_holds_until_an_owned_key_changes(cloudctl, world, options):
    plan = re.search(r"Plan: (\S+)", apply(cloudctl, "--dry-run", *options).err)[1]
    world.put("p/shop/late", b"1")
    assert "review the changes again" in refusal(cloudctl, world, "--if-plan", plan, *options, status=4).lower()
    cloudctl("delete", "p/shop/late")
    assert (apply(cloudctl, "--if-plan", plan, *options).status, stored(cloudctl)) == (0, KEYS)


def test_secrets_are_masked_and_a_lost_fence_stops_the_write(cloudctl, world):
    write({"mail.toml": 'password = "hunter2"\n'})
    assert b"+ p/mail/password = ****" in apply(cloudctl, "--dry-run").out
    assert "'deploy' is not held" in apply(cloudctl, "--fence", "deploy:1").err
    assert stored(cloudctl) == {}


def test_a_merge_deletes_nothing_and_matches_the_variables_of_each_env_file(cloudctl, world):
    for key in ("p/mail/db/host", "p/jobs/db-host", "p/shop/old"):
        world.put(key, b"old")
    write({"mail.env": "DB_HOST=a\n", "jobs.env": "DB_HOST=b\nNEW=1\n", "empty.yaml": ""})
    assert apply(cloudctl, "--merge").status == 0
    merged = {"p/mail/db/host": "a", "p/jobs/db-host": "b", "p/jobs/NEW": "1", "p/shop/old": "old"}
    assert stored(cloudctl) == KEYS | merged
    write({"shop.yaml": "DB_HOST: db2\n"})
    assert "'p/shop/DB_HOST' would be added beside 'p/shop/db/host'" in refusal(cloudctl, world, "--merge")


@pytest.mark.thorough
def test_a_token_needs_only_the_prefixes_of_the_files(cloudctl, network, monkeypatch, tmp_path):
    world = simulated_cluster(network, monkeypatch, with_tokens=True, auth_reads=True)
    token = ("--token-file", token_file(cloudctl, tmp_path, "ci", "--prefix", "p/shop/", "--prefix", "p/eu/blog/"))
    assert apply(cloudctl, *token, "--merge", "--check").status == 4
    assert (apply(cloudctl, *token).status, stored(cloudctl)) == (0, KEYS)
    assert "'p/'" in refusal(cloudctl, world, *token, "--prune")
    write({"mail.yaml": ""})
    assert "'p/mail/'" in refusal(cloudctl, world, *token)


def test_an_older_node_needs_an_upgrade(cloudctl, world, monkeypatch):
    class OlderBody(Struct, forbid_unknown_fields=True):
        values_base64: dict = {}
        delete: list = []
        if_revisions: dict = {}

    monkeypatch.setattr(apply_route, "ApplyBody", OlderBody)
    assert "the nodes need an upgrade" in refusal(cloudctl, world)


# Which files count


def test_other_files_are_named_or_with_prune_refused_but_hidden_ones_and_markdown_are_not(cloudctl, world):
    silent = ["README.md", "eu/NOTES.MD", ".hidden.yaml", ".git/config.json", ".env.local", "eu/.env/pyvenv.cfg"]
    write(dict.fromkeys(silent, "a: 1\n"))
    assert "Skipped" not in apply(cloudctl, "--prune", "--dry-run").err

    named = [".env", "LICENSE", "eu/mail.yamll"]
    write(dict.fromkeys(named, "a: 1\n"))
    assert ", ".join(map(shown, named)) in refusal(cloudctl, world, "--prune")
    skipped = [line.rpartition(": ")[2] for line in apply(cloudctl).err.splitlines() if line.startswith("Skipped")]
    assert (skipped, stored(cloudctl)) == (list(map(shown, named)), KEYS)


def test_every_extension_counts_in_any_case(cloudctl, world):
    write({"a.YML": "k: 1", "b.Toml": "k = 1", "c.ENV": "k=1", "d.v2.properties": "k=1", "é f.md/g.yaml": "k: 1"})
    assert apply(cloudctl).status == 0
    assert stored(cloudctl) == KEYS | {f"p/{name}/k": "1" for name in ("a", "b", "c", "d.v2", "é f.md/g")}


@pytest.mark.parametrize(
    ("name", "content", "other", "message"),
    [
        ("shop.json", "{}", "shop.yaml", "the same prefix"),
        ("shop/db.yaml", "", "shop.yaml", "inside the prefix"),
        ("eu.env", "A=1", "eu/blog.json", "inside the prefix"),
        ("zoo.json", "{broken", "zoo.json", "line 1"),
        ("zoo.yaml", b"a: \xfc", "zoo.yaml", "--encoding"),
        ("zoo.json", '[{"key": "a", "value": "1"}]', "zoo.json", "expected settings"),
    ],
)
def test_a_fault_names_its_files_and_writes_nothing(cloudctl, world, name, content, other, message):
    write({name: content, "shop-2.yaml": "a: 1"})
    error = refusal(cloudctl, world)
    assert all(part in error for part in (shown(name), shown(other), message)), error


def test_a_directory_without_settings_files_is_refused_even_if_empty_files_are_allowed(cloudctl, world):
    world.put("p/shop/old", b"1")
    for name in FILES:
        Path("settings", name).unlink()
    assert "settings has no settings files" in refusal(cloudctl, world, "--prune", "--allow-empty")


@pytest.mark.parametrize("options", [(), ("--prune",)])
def test_an_empty_file_needs_allow_empty_only_if_it_deletes_keys(cloudctl, world, options):
    world.put("p/new/alive?ttl=1h", b"1")
    world.put("p/shop/old", b"1")
    write({"new.yaml": "# Nothing yet.\n"})
    assert apply(cloudctl, *options).status == 0
    write({"shop.yaml": ""})
    assert f"Error: {shown('shop.yaml')} has no keys" in refusal(cloudctl, world, *options)
    assert apply(cloudctl, *options, "--allow-empty").status == 0
    assert stored(cloudctl) == {"p/eu/blog/size": "9", "p/new/alive": "1"}


def test_only_empty_files_prune_nothing_without_allow_empty(cloudctl, world):
    write(dict.fromkeys(FILES, ""))
    assert apply(cloudctl, "--prune").out == b"Nothing to change.\n"
    world.put("p/gone/old", b"1")
    assert "--allow-empty" in refusal(cloudctl, world, "--prune")
    assert (apply(cloudctl, "--prune", "--allow-empty").status, stored(cloudctl)) == (0, {})


@pytest.mark.parametrize(
    ("limit", "value", "message"),
    [
        ("apply_files.MAX_APPLY_KEYS", 1, "at most 1 keys, and the files in settings have more"),
        ("apply_files.MAX_APPLY_BYTES", 50, "in base64, and the files in settings have more"),
        ("settings_directories.MAX_APPLY_FOLDERS", 1, "at most 1 files"),
    ],
)
def test_the_limits_hold_for_the_sum_of_the_files(cloudctl, world, monkeypatch, limit, value, message):
    monkeypatch.setattr(f"minicloud.cli.formats.{limit}", value)
    assert message in refusal(cloudctl, world)


# Options for reading


def test_a_document_is_chosen_in_each_file_that_has_several(cloudctl, world):
    write({"a.yaml": "k: 1\n---\nk: 2\n", "b.properties": "k=1\n#---\nk=2\n", "c.properties": "k=1\n"})
    assert shown("a.yaml") in refusal(cloudctl, world)
    assert shown("a.yaml") in refusal(cloudctl, world, "--document", "3")
    assert apply(cloudctl, "--document", "2").status == 0
    assert stored(cloudctl) == KEYS | {"p/a/k": "2", "p/b/k": "2", "p/c/k": "1"}


def test_an_encoding_applies_to_each_file_without_a_byte_order_mark_and_garbles_none(cloudctl, world):
    write({f"{encoding}.yaml": "k: é".encode(encoding) for encoding in ("cp1252", "utf-8", "utf-8-sig", "utf-16")})
    assert f"{shown('utf-8.yaml')}: this looks like UTF-8" in refusal(cloudctl, world, "--encoding", "cp1252")
    Path("settings/utf-8.yaml").unlink()
    assert apply(cloudctl, "--encoding", "cp1252").status == 0
    assert stored(cloudctl) == KEYS | {f"p/{name}/k": "é" for name in ("cp1252", "utf-8-sig", "utf-16")}


def test_a_format_applies_to_all_files_of_one_extension(cloudctl, world):
    write({"env/a.env": "KEY=k$x7", "env/b.ENV": "KEY=$y"})
    assert cloudctl("apply", "settings/env", "--no-prefix", "--yes", "--format", "dotenv").status == 0
    assert stored(cloudctl) == {"a/KEY": "k$x7", "b/KEY": "$y"}


# Links, and what is not a file


@needs_links
def test_links_are_followed_and_keep_their_own_names(cloudctl, world):
    Path("settings/us").symlink_to("eu")
    Path("settings/store.yaml").symlink_to("shop.yaml")
    Path("settings/.#shop.yaml").symlink_to("an editor's lock")
    assert apply(cloudctl, "--prune").status == 0
    assert stored(cloudctl) == KEYS | {"p/us/blog/size": "9", "p/store/db/host": "db1"}


@needs_links
@pytest.mark.parametrize(
    ("name", "make", "message"),
    [
        ("us", lambda path: path.symlink_to("gone"), "broken link"),
        ("a.yaml", lambda path: path.symlink_to("a.yaml"), "broken link"),
        ("eu/up", lambda path: path.symlink_to(".."), "loop"),
        ("a.yaml", lambda path: os.mkfifo(path), "not a regular file"),
        ("a\t.yaml", Path.touch, "cannot be a prefix"),
    ],
)
def test_what_cannot_be_read_is_refused_by_name(cloudctl, world, name, make, message):
    make(Path("settings", name))
    error = refusal(cloudctl, world)
    assert (shown(name).replace("\t", "\\t") in error, message in error) == (True, True), error
