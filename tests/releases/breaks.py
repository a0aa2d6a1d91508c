"""Finds the promises that no longer hold, and those among them that the changelog does not name.

A promise is a line that ``declared`` or ``served`` has listed.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable

_NEEDS = re.compile(r"(?P<function>.*) needs \((?P<names>.*)\)")

_NAMES = (
    r": field .*\.([^.\[]+)",
    r"^route .* field .*\.([^.\[*]+)",
    r"^route .* takes (?:query|header|path) (\S+)",
    r": header (\S+)",
    r"^\w+ [A-Z]+ (/[^ ?:{]*?)/?(?:[ ?:{]|$)",
    r" metric (\w+?)(?:_bucket|_count|_sum)? (?:is|has) ",
    r"^python .* takes (\w+)",
    r"^python \S*?(\w+)(?:\.__init__)?(?: |$)",
    r"([\w-]+)(?: VALUE| takes argument \d+| needs at most \d+)?$",
)
"""The first of these patterns that matches a promise finds the name by which users know it."""


def _required_arguments(promises: Iterable[str]) -> dict[str, set[str]]:
    """Return the names of the arguments without a default, by function."""
    found = (_NEEDS.fullmatch(line) for line in promises)
    return {match["function"]: set(re.findall(r"\w+", match["names"])) for match in found if match}


def broken(promises: set[str], today: set[str]) -> list[str]:
    """Return the promises that no longer hold. A function may need fewer arguments than before."""
    needed_today = _required_arguments(today)

    def needs_no_more(line: str) -> bool:
        return any(
            function in needed_today and needed_today[function] <= names
            for function, names in _required_arguments([line]).items()
        )

    return sorted(line for line in promises - today if not needs_no_more(line))


def _name_in(promise: str) -> str:
    return next(match[1] for pattern in _NAMES if (match := re.search(pattern, promise)))


def _is_part_of(promise: str, whole: str) -> bool:
    """Tell whether the promise is about a member, a parameter or a field of what ``whole`` promises."""
    return promise.startswith((f"{whole} ", f"{whole}.", f"{whole}["))


def unannounced(breaks: Collection[str], changelog: str, release: str) -> dict[str, str]:
    """Return each break that the changelog does not name above the section of ``release``, with the missing name."""
    newer = re.split(rf"^## (?:{re.escape(release)}\b|Earlier releases)", changelog, flags=re.MULTILINE)[0]
    code = " ".join(re.findall(r"`([^`]+)`", newer))
    names = {line: _name_in(line) for line in breaks if not any(_is_part_of(line, other) for other in breaks)}
    return {
        line: name
        for line, name in names.items()
        if not re.search(rf"(?<![\w-]){re.escape(name)}(?![\w-])", code, re.IGNORECASE)
    }
