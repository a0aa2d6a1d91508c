"""Which editor is chosen, and how its command is read."""

import os
import shutil
import sys
from pathlib import Path

import click
import pytest

from minicloud.cli.editing.editor import run_editor
from minicloud.cli.editing.editor_command import _split_for_windows, find_editor

IS_WINDOWS = sys.platform == "win32"


@pytest.fixture(autouse=True)
def _no_editor(monkeypatch):
    for name in ("VISUAL", "EDITOR"):
        monkeypatch.delenv(name, raising=False)


def script(folder, name):
    """Create an editor that writes its first argument into the file that is its second."""
    folder.mkdir(exist_ok=True)
    path = folder / (f"{name}.cmd" if IS_WINDOWS else name)
    path.write_text("@echo %1>%2\n" if IS_WINDOWS else '#!/bin/sh\necho "$1" >"$2"\n')
    path.chmod(0o700)
    return path


def test_visual_comes_before_editor_and_that_before_the_default(monkeypatch, tmp_path):
    default = "notepad" if IS_WINDOWS else "vi"
    for name in ("first", "second", default):
        script(tmp_path, name)
    monkeypatch.setenv("PATH", str(tmp_path))
    chosen = []
    for variable, value in (("VISUAL", " "), ("EDITOR", "second"), ("VISUAL", "first")):
        monkeypatch.setenv(variable, value)
        chosen.append(Path(find_editor().command[0]).stem)
    assert chosen == [default, "second", "first"]


def test_a_path_with_spaces_needs_quotes_only_before_arguments(monkeypatch, tmp_path):
    path = str(script(tmp_path / "Program Files", "code"))
    for command, arguments in ((path, []), (f'"{path}" --wait', ["--wait"]), (f"'{path}' 'a b'", ["a b"])):
        monkeypatch.setenv("EDITOR", command)
        assert find_editor().command == [shutil.which(path), *arguments]


def test_a_script_on_the_path_gets_its_arguments_and_the_file(monkeypatch, tmp_path):
    script(tmp_path, "code")
    monkeypatch.setenv("PATH", f"{tmp_path}{os.pathsep}{os.environ['PATH']}")
    monkeypatch.setenv("EDITOR", "code --wait")
    file = tmp_path / "my file.txt"
    run_editor(find_editor(), file)
    assert file.read_text().strip() == "--wait"


@pytest.mark.parametrize("command", ["no-such-editor -w", '"unclosed', "''"])
def test_an_editor_that_cannot_start_gets_advice(monkeypatch, command):
    monkeypatch.setenv("EDITOR", command)
    with pytest.raises(click.ClickException, match="VISUAL or EDITOR"):
        find_editor()


def test_no_shell_alters_the_arguments_of_a_program(monkeypatch):
    monkeypatch.setenv("EDITOR", f'"{sys.executable}" "s/a/pa$word/" s|a|b|;s/c/d/ ~ *')
    assert find_editor().command[1:] == ["s/a/pa$word/", "s|a|b|;s/c/d/", "~", "*"]


def test_a_path_needs_no_extension(monkeypatch, tmp_path):
    (tmp_path / "code").write_text("#!/bin/sh\n")
    path = script(tmp_path, "code")
    monkeypatch.setenv("EDITOR", f'"{tmp_path / "code"}" --profile="My Work"')
    editor = find_editor()
    assert (editor.command, editor.name) == ([str(path), "--profile=My Work"], "code")


@pytest.mark.parametrize(
    ("line", "words"),
    [
        ('code --profile="My Work" -w', ["code", "--profile=My Work", "-w"]),
        (r"C:\O'Brien\ed.exe 'a b'", [r"C:\O'Brien\ed.exe", "a b"]),
        ('sed s/"a"/"b"/', ["sed", 's/"a"/"b"/']),
        ("""sed 's/a/ --b="c" /'""", ["sed", 's/a/ --b="c" /']),
    ],
)
def test_on_windows_quotes_enclose_only_a_word_or_the_value_of_an_option(line, words):
    assert _split_for_windows(line) == words
