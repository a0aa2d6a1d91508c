"""Parses ``.env`` files. They have no standard. This takes what the common dialects agree on, and expands no variables."""

from __future__ import annotations

import re
from collections.abc import Iterator

from minicloud.inputs.text import WINDOWS_PATH, BadInput

_SKIPPED = re.compile(r"(?:[\s\ufeff]+|#.*)*+")
NAME = re.compile(r"(?:export[ \t]+)?([\w./-]+)[ \t]*=")
"""The beginning of an assignment."""
_QUOTED = re.compile(r"""[ \t]*(?:'([^']*)'|"((?:[^"\\]|\\[\s\S])*+)")[ \t]*(?:#.*)?$""", re.MULTILINE)
_QUOTED_BY_DOTENV = re.compile(_QUOTED.pattern.replace("[^']*", r"(?:[^'\\]|\\[\s\S])*+"), re.MULTILINE)
_UNQUOTED = re.compile(r"(?![ \t]*['\"]).*")
_COMMENT = re.compile(r"[ \t]#.*")
_CONTINUED = re.compile(r"[ \t]\\\n|.\\\n[ \t]+[^\s#]")
"""A backslash that joins two lines in a shell and in systemd, but not in Docker. One that ends a Windows path does not match."""
_SAME_AS_PROPERTY = re.compile(r"[ \t]*+(?:#.*|[\w./-]++[ \t]*+=(?![ \t]*+['\"]|.*[ \t]#)[ \t]*+(?:[^\\]*[^\\ \t])?)?")
_ESCAPES = {"n": "\n", "r": "\r", "t": "\t", '"': '"', "\\": "\\", "$": "$"}


def assignments(text: str, *, like_dotenv: bool = False) -> Iterator[tuple[int, str, str]]:
    """Yield the line, the name and the value of each assignment. Raises BadInput, which quotes no value.

    In single quotes, a shell takes each backslash as it is. ``like_dotenv``: there, one escapes a quote or another backslash.
    """
    quoted = _QUOTED_BY_DOTENV if like_dotenv else _QUOTED
    position, line = 0, 1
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
            yield line, name[1], _COMMENT.sub("", value[0]).strip(" \t")
        elif value[2] is None:
            yield line, name[1], re.sub(r"\\([\\'])", r"\1", value[1]) if like_dotenv else value[1]
        else:
            yield line, name[1], _unescape(value[2], line)
        position, line = value.end(), line + value[0].count("\n")


def in_any_dialect(text: str) -> tuple[list[tuple[int, str, str]], int]:
    """Return the assignments as a shell reads them, or as python-dotenv does if only that can. Raises BadInput.

    If both can, but disagree, also return the first line where they do. Otherwise, that is 0.
    """
    readings, errors = [], []
    for like_dotenv in (False, True):
        try:
            readings.append(list(assignments(text, like_dotenv=like_dotenv)))
        except BadInput as error:
            errors.append(error)
    if not readings:
        raise max(errors, key=lambda error: error.line)
    return readings[0], next((one[0] for one, other in zip(readings[0], readings[-1], strict=False) if one != other), 0)


def reject_other_meaning_as_properties(text: str) -> None:
    """Raise BadInput unless each line means the same in a ``.env`` file and in a ``.properties`` file of Java."""
    for number, line in enumerate(text.split("\n"), 1):
        if not _SAME_AS_PROPERTY.fullmatch(line):
            raise BadInput(
                "expected a plain NAME=value, because .properties and .env files differ in quotes, backslashes, "
                "comments and spaces at the end. Convert the file to JSON or YAML, or read it with --format env",
                number,
            )


def _unescape(text: str, line: int) -> str:
    is_windows_path = re.match(r"[A-Za-z]:\\[^\\]", text) or WINDOWS_PATH.match(text)
    if is_windows_path or any(each not in _ESCAPES for each in re.findall(r"\\([\s\S])", text)):
        raise BadInput("in double quotes, a backslash begins an escape; put the value in single quotes", line)
    return re.sub(r"\\(.)", lambda escape: _ESCAPES[escape[1]], text)
