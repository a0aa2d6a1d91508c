"""Groups the manual's pages as the README's tables do."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator

UNLISTED = "More"
"""The group of the pages that no table links to."""

_TABLE = re.compile(r"(?:^\|.*\n?)+", re.MULTILINE)
_LINK_TO_PAGE = re.compile(r"\]\(docs/([^)#]+)\)")
"""A link to a section is left out: it explains a word, and does not list a page."""


def page_groups(readme: str, pages: Collection[str]) -> dict[str, list[str]]:
    """Map the title of each group to its pages. Both are in the README's order.

    If the tables link to a page more than once, the last link counts, because the list of pages
    is at the README's end.
    """
    group_of: dict[str, str] = {}
    for title, row in _rows(readme):
        for name in _LINK_TO_PAGE.findall(row):
            group_of.pop(name, None)
            group_of[name] = title
    for name in pages:
        group_of.setdefault(name, UNLISTED)

    groups: dict[str, list[str]] = {}
    for name, title in group_of.items():
        if name in pages:
            groups.setdefault(title, []).append(name)
    return groups


def reference_pages(readme: str) -> set[str]:
    """Return the pages of the tables that have the word "reference" in their first heading."""
    tables = (table for table in _TABLE.findall(readme) if "reference" in _first_cell(table).lower())
    return {name for table in tables for name in _LINK_TO_PAGE.findall(table)}


def _rows(readme: str) -> Iterator[tuple[str, str]]:
    """Yield each row of the tables, after the title of its group.

    A row such as ``| Operate | [security](docs/security.md) |`` names its group. If a row begins
    with a link instead, the heading of that column names the group.
    """
    for table in _TABLE.findall(readme):
        head, *rows = table.splitlines()
        for row in rows:
            title = _first_cell(head if "](" in _first_cell(row) else row)
            yield title[:1].upper() + title[1:], row


def _first_cell(row: str) -> str:
    return row.split("|")[1].strip().replace("`", "")
