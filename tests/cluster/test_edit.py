"""``cloudctl edit`` at a real terminal, where signals reach both cloudctl and the editor."""

import shlex
import signal
import sys

import pytest

from tests.support.person import CTRL_C, Person

pytestmark = pytest.mark.skipif(sys.platform == "win32", reason="Windows has neither signals nor pseudo-terminals")

WAITS = "echo opened; while :; do sleep 0.1; done"


def edit_with(node, folder, script):
    """Edit a key with a shell script, which gets the file as ``$0``."""
    node.put("host", b"old")
    editor = shlex.join(["sh", "-c", script])
    return Person("edit", "host", MINICLOUD_SERVER=node.address, VISUAL=editor, TMPDIR=str(folder))


def kept(folder):
    return {path.name: path.read_text() for path in folder.glob("*/*")}


def test_the_editor_reads_the_terminal_before_the_question_does(node, tmp_path):
    person = edit_with(node, tmp_path, 'echo opened; head -n 1 >"$0"')
    person.wait_for(b"opened", then=b"new\n")
    person.wait_for(b"[y/N]", then=b"y\n")
    assert (person.status(), node.get("host"), list(tmp_path.iterdir())) == (0, b"new", [])


def test_a_ctrl_c_that_ends_the_editor_keeps_the_saved_changes(node, tmp_path):
    person = edit_with(node, tmp_path, f'echo new >"$0"; {WAITS}')
    person.wait_for(b"opened", then=CTRL_C)
    person.wait_for(b"kept in", b"Nothing was sent", then=b"")
    assert (person.status(), node.get("host"), kept(tmp_path)) == (-signal.SIGINT, b"old", {"value.txt": "new"})


def test_a_ctrl_c_that_the_editor_handles_does_not_end_the_edit(node, tmp_path):
    person = edit_with(node, tmp_path, f"""trap 'echo new >"$0"; exit 0' INT; {WAITS}""")
    person.wait_for(b"opened", then=CTRL_C)
    person.wait_for(b"[y/N]", then=b"y\n")
    assert (person.status(), node.get("host")) == (0, b"new")


def test_a_hang_up_keeps_the_text_that_the_editor_rescues(node, tmp_path):
    rescue = """trap 'echo unsaved >"$0.save"; exit 1' TERM"""
    person = edit_with(node, tmp_path, f"{rescue}; echo opened; read line; kill -HUP $PPID; {WAITS}")
    person.wait_for(b"opened", then=b"\n")
    person.wait_for(b"may have your unsaved text", then=b"")
    assert (person.status(), kept(tmp_path)) == (130, {"value.txt": "old", "value.txt.save": "unsaved\n"})


def test_an_editor_that_is_killed_keeps_its_swap_file(node, tmp_path):
    person = edit_with(node, tmp_path, 'echo unsaved >"${0%/*}/.swp"; kill -KILL $$')
    person.wait_for(b"status 137", b"may have your unsaved text", then=b"")
    assert (person.status(), kept(tmp_path)) == (1, {"value.txt": "old", ".swp": "unsaved\n"})
