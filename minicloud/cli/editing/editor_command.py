"""Finds the user's editor, and reads its command line from the variable VISUAL or EDITOR."""

from __future__ import annotations

import os
import re
import shlex
import shutil
import sys

import click
from attrs import frozen

from minicloud.cli.processes import programs

_TERMINAL_EDITORS = frozenset({"ed", "nano", "nvim", "vi", "vim"})
_GRAPHICAL_EDITORS = frozenset(
    {
        "bbedit",
        "code",
        "code-insiders",
        "codium",
        "cursor",
        "geany",
        "gedit",
        "gnome-text-editor",
        "gvim",
        "idea",
        "kate",
        "mate",
        "mousepad",
        "mvim",
        "notepad",
        "notepad++",
        "open",
        "pycharm",
        "subl",
        "sublime_text",
        "xdg-open",
        "zed",
    }
)

_BEFORE_THE_PROGRAM = re.compile(r"\w+=.*|(.*/)?env|exec|command")
_EXPANSION_OR_ASSIGNMENT = re.compile(r"[$`]|^\w+=")

# Finds the signs of a command that is more than one program with its arguments.
_SHELL_SCRIPT = re.compile(r"[|&;\n]|^(\(|exec\s|command\s)")

# Matches an option such as ``--profile="My Work"``, or else a whole word in quotes.
_WORD_WITH_QUOTES = re.compile(r"""(?<!\S)(?:"[^"]*"|'[^']*'|(?P<option>[-/][\w.-]+[=:]?)"(?P<value>[^"]*)"(?!\S))""")


@frozen(kw_only=True)
class Editor:
    command: list[str]  # The program's path and arguments. The file's path is added to them.
    name: str  # For example, ``code`` for ``Code.exe --wait``.
    uses_shell: bool = False

    @property
    def is_graphical(self) -> bool:
        """Whether the command is known to open a window, which may outlive the command."""
        return self.name in _GRAPHICAL_EDITORS or (self.name == "vim" and "-g" in self.command)

    @property
    def always_waits(self) -> bool:
        """Whether the command is known to run until the user closes the file."""
        return self.name in _TERMINAL_EDITORS and not self.is_graphical


def find_editor() -> Editor:
    """Raises click.ClickException."""
    line = os.environ.get("VISUAL", "").strip() or os.environ.get("EDITOR", "").strip() or _default_editor()
    try:
        words = _words(line)
        if _needs_shell(line, words[0]):
            return Editor(command=_shell_command(line), name=_name(words), uses_shell=True)
        return Editor(command=programs.locate(words), name=_name(words))
    except (ValueError, click.UsageError) as error:
        raise cannot_start(str(error).rstrip(".")) from None


def cannot_start(reason: str) -> click.ClickException:
    advice = "Name your editor in the variable VISUAL or EDITOR, such as 'nano' or 'code --wait'"
    return click.ClickException(f"cannot start the editor: {reason}. {advice}.")


def _default_editor() -> str:
    if sys.platform == "win32":
        return "notepad"
    return "nano" if not shutil.which("vi") and shutil.which("nano") else "vi"


def _words(line: str) -> list[str]:
    """Split a command line into the program and its arguments. Raises ValueError."""
    if shutil.which(path := _with_extension(line)):  # a path with spaces, but without quotes
        return [path]
    program, *arguments = _split_for_windows(line) if sys.platform == "win32" else shlex.split(line)
    return [_with_extension(os.path.expanduser(program)), *arguments]


def _split_for_windows(line: str) -> list[str]:
    """Keep backslashes, and the quotes within a word such as ``O'Brien``. Raises ValueError."""

    def quote_whole_word(word: re.Match[str]) -> str:
        return f'"{word["option"]}{word["value"]}"' if word["option"] else word[0]

    words = shlex.split(_WORD_WITH_QUOTES.sub(quote_whole_word, line), posix=False)
    return [word.strip("\"'") for word in words]


def _with_extension(program: str) -> str:
    """On Windows, complete a path as cmd.exe does, which ``shutil.which`` of Python 3.11 does not.

    For example, VS Code's ``bin/code`` is a script for sh, and ``bin/code.cmd`` is meant.
    """
    if sys.platform == "win32" and os.path.dirname(program):
        for extension in (".com", ".exe", ".bat", ".cmd"):
            if os.path.isfile(program + extension):
                return program + extension
    return program


def _name(words: list[str]) -> str:
    program = next((word for word in words if not _BEFORE_THE_PROGRAM.fullmatch(word)), words[0])
    name = os.path.basename(program)
    return os.path.splitext(name)[0].lower() if sys.platform == "win32" else name


def _needs_shell(line: str, first_word: str) -> bool:
    """A shell is the last resort. It would alter arguments such as sed's ``s/a/pa$word/``."""
    if sys.platform == "win32" or shutil.which(first_word):
        return False
    return bool(_EXPANSION_OR_ASSIGNMENT.search(line) or _SHELL_SCRIPT.search(line))


def _shell_command(line: str) -> list[str]:
    """A waiting shell would die of a signal that the editor survives, such as Ctrl+C.

    So the editor replaces the shell. If the line does not allow that, the shell outlasts those
    signals.
    """
    start = "trap : HUP INT QUIT TERM;" if _SHELL_SCRIPT.search(line) else "exec /usr/bin/env"
    return ["/bin/sh", "-c", f'{start} {line} "$@"', "sh"]
