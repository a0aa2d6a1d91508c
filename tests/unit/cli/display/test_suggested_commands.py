"""A suggested command gives cloudctl exactly the names that were meant, or does not run."""

import io
import json
import subprocess
import sys
from contextlib import redirect_stderr
from types import SimpleNamespace

import pytest

from minicloud.cli.display import suggestions
from minicloud.cli.display.suggestions import PLACEHOLDER, quoted

PRINT_ARGUMENTS = [sys.executable, "-c", "import json, sys; print(json.dumps(sys.argv[1:]))"]


def paste(arguments, folder):
    """Run a program with these arguments in /bin/sh or cmd.exe."""
    line = f"{quoted(*PRINT_ARGUMENTS)} {quoted(*arguments)}"
    return subprocess.run(line, shell=True, cwd=folder, input=b"", capture_output=True, check=False)


@pytest.mark.thorough
def test_the_shell_passes_each_argument_unchanged(tmp_path):
    names = [
        "@C:\\My Files\\a.txt",
        ".\\client\\",
        "it's",
        "a&b|c;<d>^(e)",
        "東京\u3000本社/",
        "a\xa0b",
        "~",
        "*",
        "=a",
    ]
    assert json.loads(paste(names, tmp_path).stdout) == names


@pytest.mark.thorough
def test_the_shell_does_not_run_a_command_with_a_placeholder(tmp_path):
    done = paste(["a\nb", "--values"], tmp_path)
    assert done.stderr  # Wine's cmd.exe complains, too, but its exit status can be 0.
    assert not done.stdout
    assert not any(redirected.read_bytes() for redirected in tmp_path.iterdir())


@pytest.mark.parametrize(
    ("platform", "text", "expected"),
    [
        ("linux", "shop/db", "shop/db"),
        ("linux", "=ls", "'=ls'"),
        *(("linux", text, PLACEHOLDER) for text in ["a\x1b[2J", "a\tb", "a\u202eb", "a\udcff"]),
        ("win32", "shop/db", "shop/db"),
        *(("win32", text, f'"{text}"') for text in ["@a", "C:\\a", "a b", "it's", "7,9"]),
        *(("win32", text, PLACEHOLDER) for text in ["%PATH%", "!a!", "$a", "a`n", 'a"b', "a\u201d", "a b\\"]),
    ],
    ids=ascii,
)
def test_quoting_suits_all_shells_of_a_system(monkeypatch, platform, text, expected):
    monkeypatch.setattr(suggestions, "sys", SimpleNamespace(platform=platform, stderr=None))
    assert quoted(text) == expected


def test_a_name_that_the_terminal_cannot_show_gets_the_placeholder():
    with redirect_stderr(io.TextIOWrapper(io.BytesIO(), "ascii")):
        assert quoted("list", "café/") == f"list {PLACEHOLDER}"
