"""Parses ``.env`` files.

The format has no standard. This parser accepts what the common dialects agree on, and does not
expand variables.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import NamedTuple

from minicloud.parsing.text import WINDOWS_PATH, BadInput, has_stray_space

_SKIPPED = re.compile(r"(?:[\s\ufeff]+|#.*)*+")
"""Matches the white space and the comments between two assignments."""

NAME = re.compile(r"(?:export[ \t]+)?([\w./-]+)[ \t]*=")
"""Matches the beginning of an assignment, up to and including the ``=``."""
_QUOTED = re.compile(
    r"""[ \t]*(?:'(?P<single>[^']*)'|"(?P<double>(?:[^"\\]|\\[\s\S])*+)")[ \t]*(?:#.*)?$""", re.MULTILINE
)
"""Matches a value in single or double quotes, which only a comment may follow."""

_QUOTED_BY_DOTENV = re.compile(_QUOTED.pattern.replace("[^']*", r"(?:[^'\\]|\\[\s\S])*+"), re.MULTILINE)
"""Like ``_QUOTED``, but a backslash is also an escape in single quotes."""

_UNQUOTED = re.compile(r"(?![ \t]*['\"]).*")
_COMMENT = re.compile(r"[ \t]#.*")
_CONTINUED = re.compile(r"[ \t]\\\n|.\\\n[ \t]+[^\s#]")
"""Matches a backslash that joins two lines in a shell and in systemd, but not in Docker.

It does not match the backslash at the end of a Windows path.
"""

_DRIVE = re.compile(r"""[A-Za-z]:\\(?![\\"]|\$.*(?:'|\\\\))""", re.DOTALL)
"""Matches a path such as ``C:\\temp`` whose backslashes are not doubled.

It does not match what an export writes for a value that begins with ``C:"`` or ``C:$``. An export
uses double quotes only if the value has a single quote or a backslash.
"""

_ESCAPES = {"n": "\n", "r": "\r", "t": "\t", '"': '"', "\\": "\\", "$": "$"}


class Assignment(NamedTuple):
    """One ``NAME=value`` of a file."""

    line: int
    name: str
    value: str
    has_stray_space: bool = False
    """Whether a no-break space has probably become a part of the value by accident."""


def assignments(text: str, *, like_dotenv: bool = False) -> Iterator[Assignment]:
    """Yield each assignment. Raises BadInput, whose message never contains a value.

    By default, a backslash in single quotes is an ordinary character, as in a shell. With
    ``like_dotenv``, it escapes a quote or another backslash, as in python-dotenv.
    """
    quoted = _QUOTED_BY_DOTENV if like_dotenv else _QUOTED
    position = 0
    line = 1
    while (skipped := _SKIPPED.match(text, position)) and skipped.end() < len(text):
        line += skipped[0].count("\n")
        name = NAME.match(text, skipped.end())
        if name is None:
            raise BadInput("expected NAME=value", line)
        value = quoted.match(text, name.end()) or _UNQUOTED.match(text, name.end())
        if value is None:
            raise BadInput("expected a closing quote, and after it at most a comment", line)
        if value.re is _UNQUOTED:
            if _CONTINUED.match(text, value.end() - 2) and not _COMMENT.search(value[0]):
                raise BadInput("a backslash does not join lines; write the value in one line, or in quotes", line)
            meant = _COMMENT.sub("", value[0]).strip(" \t")
        elif value["double"] is not None:
            meant = _unescape(value["double"], line)
        elif like_dotenv:
            meant = re.sub(r"\\([\\'])", r"\1", value["single"])
        else:
            meant = value["single"]
        yield Assignment(line, name[1], meant, has_stray_space=value.re is _UNQUOTED and has_stray_space(meant))
        position = value.end()
        line += value[0].count("\n")


def in_any_dialect(text: str) -> tuple[list[Assignment], int]:
    """Return the assignments, and the number of the first ambiguous line. Raises BadInput.

    The text is parsed twice: by the rules of a shell, and by the rules of python-dotenv. The
    shell's result is preferred if there is one. A line is ambiguous if both attempts succeed, but
    give different values for that line. If no line is ambiguous, the number is 0.
    """
    readings = []
    errors = []
    for like_dotenv in (False, True):
        try:
            readings.append(list(assignments(text, like_dotenv=like_dotenv)))
        except BadInput as error:
            errors.append(error)
    if not readings:
        raise max(errors, key=lambda error: error.line)
    preferred = readings[0]
    for one, other in zip(preferred, readings[-1], strict=False):
        if one != other:
            return preferred, one.line
    return preferred, 0


def _unescape(text: str, line: int) -> str:
    is_windows_path = _DRIVE.match(text) or WINDOWS_PATH.match(text)
    if is_windows_path or any(each not in _ESCAPES for each in re.findall(r"\\([\s\S])", text)):
        raise BadInput("in double quotes, a backslash begins an escape; put the value in single quotes", line)
    return re.sub(r"\\(.)", lambda escape: _ESCAPES[escape[1]], text)
