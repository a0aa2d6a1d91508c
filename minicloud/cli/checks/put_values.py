"""Reads the value of ``put``, and refuses what a shell or a slip has made of it.

No message repeats an argument, because it may be a password.
"""

from __future__ import annotations

import codecs
import json
import os
import re
import stat
import sys

import click

from minicloud.cli.console.lost_quotes import has_lost_quotes
from minicloud.cli.display import output
from minicloud.cli.display.masks import has_mask
from minicloud.cli.display.suggestions import suggested_command
from minicloud.cli.formats.files import read_limited

# Matches the beginning of ``NAME=value``, but not base64 with its padding.
_ASSIGNMENT = re.compile(r"[\w./-]+=(?!=*\Z)")

# Matches what ``echo`` writes: a line without control characters, except tabs, and its end.
_ONE_LINE = re.compile(rb"([^\x00-\x08\x0a-\x1f\x7f]*)\r?\n")

_UTF16_MARKS = (codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)

_USE_RAW = "To store it as it is, add --raw."


def check_arguments(key: str, value: str | None, *, prompt: bool, raw: bool) -> None:
    """Raise click.UsageError unless ``put`` has exactly one value, and has it as it was typed."""
    # If the shell has dropped quotes, ``command.py`` adds that cause to the error.
    lacks_quotes = bool(value and has_lost_quotes(value))
    if click.get_current_context().args:
        if lacks_quotes:
            raise click.UsageError("Got unexpected extra arguments.")
        advice = _how_to_put() if "=" in key else f"A value with spaces needs quotes. {_how_to_put()}"
        raise click.UsageError(f"Got unexpected extra arguments. {advice}")
    if value is None and not prompt:
        advice = _how_to_put() if _ASSIGNMENT.match(key) else "To type it without showing it, add --prompt."
        raise click.UsageError(f"Missing argument 'VALUE'. {advice}")
    if value is not None and prompt:
        raise click.UsageError("pass either VALUE or --prompt, not both")
    if lacks_quotes and not raw:
        raise click.UsageError(f"VALUE has arrived without its quotes. {_USE_RAW}")
    if _ASSIGNMENT.match(key) and _ASSIGNMENT.match(value or "") and not raw:
        raise click.UsageError(
            f"Both arguments look like NAME=value. {_how_to_put()} If the first really is the key, add --raw."
        )


def _how_to_put() -> str:
    one = suggested_command("put KEY VALUE")
    several = suggested_command("edit FOLDER/")
    return f"To set one key, run '{one}'. To change several at once, run '{several}'."


def read(argument: str, *, raw: bool) -> tuple[bytes, str]:
    """Return the bytes to store, and a remark for stderr or ``""``. Raises click.UsageError."""
    if argument != "-" and not argument.startswith("@"):
        return os.fsencode(argument), ""
    file = argument.removeprefix("@")
    try:
        data = read_limited(file, "value")
    except click.UsageError as error:
        if file == "-":
            raise
        hint = "To store a value that begins with @, pass it on stdin: put KEY -"
        raise click.UsageError(f"{error.message}. {hint}") from None
    if raw:
        return data, ""
    is_pipe = file == "-" and not _is_stdin_a_file()
    # In ``get A | put B -``, and after ``get A > FILE``, this means that ``get`` has failed.
    if data in (b"", b"\n", b"\r\n"):
        source = "stdin" if file == "-" else "The file"
        raise click.UsageError(f"{source} has no value; perhaps the command that writes it has failed. {_USE_RAW}")
    return (_from_pipe(data), "") if is_pipe else _from_file(data)


def check_no_mask(key: str, data: bytes) -> None:
    if has_mask(key, data):
        raise click.UsageError(
            f"The value has a mask in place of a secret. To list the real values, add --show-secrets. {_USE_RAW}"
        )


def _is_stdin_a_file() -> bool:
    """zsh, and bash before 5.1, pass a here-string in a deleted file. That counts as a pipe."""
    try:
        status = os.fstat(sys.stdin.fileno())
    except OSError:
        return False
    return stat.S_ISREG(status.st_mode) and status.st_nlink > 0


def _from_pipe(data: bytes) -> bytes:
    if data.startswith((codecs.BOM_UTF8, *_UTF16_MARKS)):
        raise click.UsageError(
            "The value begins with a byte order mark, which PowerShell can add to a pipe. "
            f"Pass --prompt or '@FILE' instead. {_USE_RAW}"
        )
    return _single_line(data) or data


def _from_file(data: bytes) -> tuple[bytes, str]:
    if data.startswith(_UTF16_MARKS):
        raise click.UsageError(f"The file is in UTF-16, as PowerShell's > saves text. Save it as UTF-8. {_USE_RAW}")
    if data.startswith(codecs.BOM_UTF8):
        return data, "Note: the file begins with a byte order mark, which was stored, too."
    if output.messages_reach_terminal() and _single_line(data) is not None and not _is_json_container(data):
        return data, "Note: the file ends with a line break, which was stored, too. --prompt takes a value without one."
    return data, ""


def _single_line(data: bytes) -> bytes | None:
    """Return one line of text without its line end, or None if ``data`` is anything else."""
    found = _ONE_LINE.fullmatch(data)
    if found is None:
        return None
    try:
        data.decode("utf-8")
    except UnicodeDecodeError:
        return None
    return found[1]


def _is_json_container(data: bytes) -> bool:
    """Return whether a value is a JSON object or array, whose readers ignore a line break."""
    try:
        return isinstance(json.loads(data), dict | list)
    except (ValueError, RecursionError):
        return False
