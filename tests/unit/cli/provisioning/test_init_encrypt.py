"""``cloudctl init --encrypt`` writes data keys, and no form of ``init`` replaces one."""

import os
import sys
from pathlib import Path

import pytest

from minicloud.config import load_settings
from minicloud.parsing.data_key_lines import key_id
from minicloud.service.data_keys import read_key_lines
from tests.unit.cli.provisioning.init_folders import changed, files, started

pytestmark = pytest.mark.medium

PROD = Path("prod")
TWO = ("--node=node1=10.0.0.1", "--node=node2=10.0.0.2")


@pytest.fixture
def init(cloudctl, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(os, "fsync", lambda _: None)

    def init(*words, status=0):
        done = cloudctl("init", "prod", *words)
        assert done.status == status, done.err
        return (done.out.decode() + done.err).replace(os.sep, "/")

    return init


def settings_of(node):
    return load_settings(PROD / node / "node.yaml", {})


def keys_of(node):
    return read_key_lines(settings_of(node))


def edit(node, old, new):
    config = PROD / node / "node.yaml"
    assert old in config.read_text()
    config.write_text(config.read_text().replace(old, new))


def test_without_the_option_all_nodes_are_plain(init):
    init(*TWO)
    init("--add=node3=10.0.0.3")
    assert (keys_of("node1"), keys_of("node3"), list(PROD.rglob("*.key"))) == (("plain",), ("plain",), [])


def test_all_nodes_and_only_they_get_one_private_key_which_later_changes_keep(init):
    said = init(*TWO, "--encrypt")
    (key,), file = keys_of("node1"), started(PROD / "node1").data_key_file
    assert (key_id(key) in said, key in said) == (True, False)
    for change in ("--add=node3=10.0.0.3", "--renew", "--move=node1=10.0.0.7"):
        assert "Warning" not in init(change)
    holders = {name for name, content in files(PROD).items() if key.encode() in content}
    assert holders == {f"node{number}/{file.name}" for number in (1, 2, 3)}
    assert keys_of("node1") == keys_of("node2") == keys_of("node3") == (key,)
    assert sys.platform == "win32" or not any((PROD / name).stat().st_mode & 0o077 for name in holders)


def test_on_an_existing_cluster_each_run_adds_a_file_with_a_new_first_key(init):
    init(*TWO)
    older = ()
    for _ in range(3):
        before = files(PROD)
        said = init("--encrypt")
        file = settings_of("node1").data_key_file
        assert f"prod/node2: copy {file.name} and node.yaml to 10.0.0.2." in said
        assert f"node1/{file.name}" not in before
        assert changed(before, PROD) == {f"node{n}/{name}" for n in (1, 2) for name in (file.name, "node.yaml")}
        assert (keys_of("node1")[1:], keys_of("node1")[0] in older) == (older, False)
        assert keys_of("node1") == keys_of("node2")
        assert sys.platform == "win32" or not file.stat().st_mode & 0o077
        older = keys_of("node1")


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_a_rotation_keeps_the_keys_of_every_node(init, encoding):
    init(*TWO, "--encrypt")
    (first,), own = keys_of("node1"), "c" * 64
    settings_of("node2").data_key_file.write_bytes(f"# ours\r\nplain\r\n{own}\r\n".encode(encoding))
    init("--encrypt")
    assert keys_of("node1")[1:] == keys_of("node2")[1:] == (first, own)


@pytest.mark.parametrize(
    ("spoil", "words"),
    [
        (Path.unlink, "names no file in that directory"),
        (lambda file: file.write_text("correct horse\n"), "line 1"),
        (lambda file: edit("node2", file.name, f"/run/{file.name}"), "names no file in that directory"),
        (lambda _: edit("node2", "relative_to: config", ""), "lacks 'relative_to: config'"),
    ],
)
def test_a_rotation_that_could_lose_a_key_changes_nothing(init, spoil, words):
    init(*TWO, "--encrypt")
    spoil(settings_of("node2").data_key_file)
    before = files(PROD)
    said = init("--encrypt", status=1)
    assert (words in said, "horse" in said, changed(before, PROD)) == (True, False, set())


def test_a_new_node_gets_the_key_file_of_the_first_node_even_if_the_others_differ(init):
    init(*TWO, "--encrypt")
    edit("node2", "data_key_file", "# data_key_file")
    assert "differs from another node in data_key_file" in init("--add=node3=10.0.0.3")
    assert keys_of("node3") == keys_of("node1") != keys_of("node2")


def test_a_new_node_is_not_left_plain_if_the_key_file_lies_elsewhere(init):
    init(*TWO, "--encrypt")
    for node in ("node1", "node2"):
        edit(node, '"data-', '"keys/data-')
    assert "Warning: give node3 the file that data_key_file names" in init("--add=node3=10.0.0.3")
    assert settings_of("node3").data_key_file.parent.name == "keys"


@pytest.mark.parametrize("other", ["--add=node3=10.0.0.3", "--move=node1=h", "--remove=node1", "--renew", "--alias=h"])
def test_the_option_goes_with_no_other_change(init, other):
    init(*TWO)
    before = files(PROD)
    init("--encrypt", other, status=2)
    assert changed(before, PROD) == set()
