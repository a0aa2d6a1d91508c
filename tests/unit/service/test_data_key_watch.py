"""A running node notices if it could not start again with its ``data_key_file``. Simulated time."""

from pathlib import Path

import pytest
from twisted.internet.task import Clock
from twisted.logger import capturedLogs, formatEvent

from minicloud.common.system.stopwatch import Stopwatch
from minicloud.config import load_settings
from minicloud.parsing.data_key_lines import key_id
from minicloud.service.credentials import CHECK_INTERVAL_S, Credentials

OLD, NEW = "a" * 64, "b" * 64


class WatchingNode:
    def __init__(self, folder: Path, *lines: str, **environ: str) -> None:
        self.folder, self.clock = folder, Clock()
        self.write("old.key", *lines)
        self.configure(*(["data_key_file: old.key"] if lines else []))
        config = folder / "node.yaml"
        self.credentials = Credentials(load_settings(config, environ), self.clock, [], config=config, environ=environ)
        self.credentials.start(lambda: None, Stopwatch(self.clock.seconds))

    def write(self, name: str, *lines: str) -> None:
        (self.folder / name).write_text("".join(f"{line}\n" for line in lines))

    def configure(self, *lines: str) -> None:
        usual = ("node_id: node1", "listen_addr: 127.0.0.1:9001", "relative_to: config", "data_dir: data")
        self.write("node.yaml", *usual, *lines)

    def wait(self, checks: int = 4) -> tuple[bool, list[str]]:
        """Return whether the file is refused, and what is logged."""
        with capturedLogs() as events:
            self.clock.pump([CHECK_INTERVAL_S] * checks)
        lines = [formatEvent(event) for event in events]
        assert not any(key[:20] in line for key in (OLD, NEW) for line in lines)
        return self.credentials.failures()["data_key_file"], lines


@pytest.fixture
def node(tmp_path):
    node = WatchingNode(tmp_path, OLD)
    node.write("new.key", NEW)
    (tmp_path / "data").mkdir()
    node.write("data/inside.key", OLD)
    assert node.wait() == (False, [])
    return node


@pytest.mark.parametrize(
    ("change", "words"),
    [
        (lambda node: node.write("old.key", NEW), "lacks the key in use"),
        (lambda node: node.write("old.key", "plain"), "lacks the key in use"),
        (lambda node: node.write("old.key", OLD, NEW[:-1]), "line 2"),
        (lambda node: node.write("old.key"), "found none"),
        (lambda node: (node.folder / "old.key").unlink(), "a file that exists"),
        (lambda node: node.configure("data_key_file: new.key"), "new.key lacks the key in use"),
        (lambda node: node.configure("data_key_file: missing.key"), "a file that exists"),
        (lambda node: node.configure(f"data_key_file: {NEW}"), "a file that exists"),
        (lambda node: node.configure("data_key_file: data/inside.key"), "outside data_dir"),
        (lambda node: node.configure(), "no longer sets data_key_file"),
        (lambda node: node.configure("another_mistake: 1"), "no longer sets data_key_file"),
    ],
)
def test_a_change_that_would_prevent_a_start_is_refused_until_it_is_undone(node, change, words):
    change(node)
    is_refused, (line,) = node.wait()
    assert (is_refused, words in line, key_id(OLD) in line) == (True, True, True), line
    node.write("old.key", OLD)
    node.configure("data_key_file: old.key")
    assert node.wait()[0] is False


@pytest.mark.parametrize("first", [NEW, "plain"], ids=["key", "plain"])
def test_a_new_first_line_in_a_new_file_waits_for_a_restart(node, first):
    node.write("new.key", first, OLD)
    node.configure("data_key_file: new.key")
    (node.folder / "old.key").unlink()
    is_refused, (line,) = node.wait()
    assert (is_refused, "needs a restart" in line, (key_id(first) or "plain") in line) == (False, True, True)
    assert node.credentials.data_keys.current_id == key_id(OLD)
    node.write("new.key", first)
    assert node.wait()[0] is True


def test_a_key_that_is_not_in_use_may_go(tmp_path):
    node = WatchingNode(tmp_path, NEW, OLD)
    node.write("old.key", NEW)
    assert node.wait()[0] is False


def test_once_the_files_are_plain_the_setting_may_go(tmp_path):
    node = WatchingNode(tmp_path, "plain", OLD)
    node.configure()
    (tmp_path / "old.key").unlink()
    assert node.wait()[0] is False


def test_an_unencrypted_node_notices_a_config_whose_key_file_is_missing(tmp_path):
    node = WatchingNode(tmp_path)
    assert node.wait() == (False, [])
    node.configure("data_key_file: new.key")
    is_refused, (line,) = node.wait()
    assert (is_refused, "could not start again" in line) == (True, True)
    node.write("new.key", NEW)
    is_refused, (line,) = node.wait()
    assert (is_refused, "needs a restart" in line) == (False, True)


def test_a_half_written_file_is_not_refused(node):
    node.write("old.key", OLD[:30])
    assert node.wait(1) == (False, [])
    node.write("old.key", OLD)
    assert node.wait() == (False, [])


@pytest.mark.parametrize("spoil", [Path.unlink, lambda config: config.write_text("[")], ids=["missing", "malformed"])
def test_without_a_readable_config_the_last_file_is_watched(node, spoil):
    spoil(node.folder / "node.yaml")
    assert node.wait() == (False, [])
    node.write("old.key", NEW)
    assert node.wait()[0] is True


def test_the_variable_counts_instead_of_the_config(tmp_path):
    (tmp_path / "credential").write_text(NEW)
    node = WatchingNode(tmp_path, OLD, MINICLOUD_DATA_KEY_FILE=str(tmp_path / "credential"))
    node.configure("data_key_file: missing.key")
    assert node.wait() == (False, [])
