"""Cuts the part around a match out of a long value."""

from __future__ import annotations

from bisect import bisect_left

from minicloud.cli.display.output import value_cell

MAX_EXCERPT_CHARACTERS = 200
"""The length of an excerpt, including its escapes and dots."""

_GAP = "..."


def excerpt(value: bytes, wanted: str) -> str:
    """Return one line around the first match, ignoring case.

    Without a match, return the value's beginning.
    """
    limit = MAX_EXCERPT_CHARACTERS
    text = value.decode("utf-8", "surrogateescape")
    position = _position_of(wanted, text)
    before = _escaped(text[max(0, position - limit) : position])
    line = before + _escaped(text[position : position + limit + 1])

    context = max(len(_GAP), (limit - len(wanted)) // 2)
    start = max(0, min(len(before) - context, len(line) - limit))
    shown = line[start : start + limit]
    if start > 0:
        shown = _GAP + shown[len(_GAP) :]
    if start + limit < len(line):
        shown = shown[: -len(_GAP)] + _GAP
    return shown


def _position_of(wanted: str, text: str) -> int:
    """Return where the first match begins, or 0 if there is none."""
    folded = text.casefold()
    folded_position = max(0, folded.find(wanted.casefold()))
    if len(folded) == len(text):
        return folded_position
    # Folding makes some characters longer, such as "ß", which becomes "ss".
    return bisect_left(range(len(text) - 1), folded_position, key=lambda end: len(text[:end].casefold()))


def _escaped(text: str) -> str:
    return value_cell(text.encode("utf-8", "surrogateescape"))
