"""Finds spaces that look ordinary, but that YAML takes for text.

Web pages and chats indent with no-break spaces. YAML that is copied from there is often still
valid, but has other keys than it seems to have. Such spaces within a value or in quotes are fine.
"""

from __future__ import annotations

import re

import yaml

from minicloud.parsing.text import NO_BREAK_SPACE, UNUSUAL_SPACE, BadInput, reject_stray_space, unusual_space_error

_IN_NAME = re.compile(rf"(?:\A-?|:){UNUSUAL_SPACE}|{UNUSUAL_SPACE}\Z")

# Matches the beginning of a value that looks like ``- item`` or ``name: value``.
_LIKE_STRUCTURE = re.compile(rf"(?:-|(?:[^\s:]++ )*+\S+?:){UNUSUAL_SPACE}|{UNUSUAL_SPACE}(?=\s*+(?:-|\S+:)\s)")

# Matches only no-break spaces, because a paragraph of Japanese begins with a wide space.
_INDENTATION = re.compile(rf"^ *+{NO_BREAK_SPACE}", re.MULTILINE)

# Matches a list item such as ``- Note: text``, with the space of French typography. A web page
# replaces either all spaces, including the one after the dash, or only repeated spaces.
_ITEM_WITH_TEXT = re.compile(rf" *+- [^:\n]++:{UNUSUAL_SPACE}\S.*")

_SPACES_AND_DASHES = re.compile(r"[ -]*+")


def check_name(node: yaml.Node) -> None:
    if _is_suspect(node) and (found := _IN_NAME.search(node.value)):
        raise unusual_space_error(found[0][-1], node.start_mark.line + 1)


def check_value(text: str, node: yaml.Node) -> None:
    """Raise BadInput if indentation, a comment or a whole setting has become a part of a value."""
    if not _is_suspect(node):
        return
    start = node.start_mark
    line_start = start.index - start.column
    begins_line = _SPACES_AND_DASHES.fullmatch(text, line_start, start.index) is not None
    if found := _INDENTATION.search(text, line_start if begins_line else start.index, node.end_mark.index):
        raise unusual_space_error(found[0][-1], text.count("\n", 0, found.end()) + 1)
    if begins_line and _ITEM_WITH_TEXT.fullmatch(text, line_start, node.end_mark.index):
        return
    # A node begins at its anchor or tag, which may be one line above its text.
    is_below_mark = text.startswith(("&", "!"), start.index) and node.end_mark.line > start.line
    if (begins_line or is_below_mark) and (found := _LIKE_STRUCTURE.match(node.value)):
        line = start.line + (2 if is_below_mark else 1)
        reason = unusual_space_error(found[0][-1], line).reason
        raise BadInput(f"{reason}. If it belongs to a value, put the value in quotes", line)
    reject_stray_space(node.value, start.line + 1)


def _is_suspect(node: yaml.Node) -> bool:
    return isinstance(node, yaml.ScalarNode) and not node.style and not node.value.isascii()
