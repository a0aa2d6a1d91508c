"""Writes a listing page by page, so that the first keys appear at once, and a long listing needs little memory."""

from __future__ import annotations

import json
from typing import Protocol

from attrs import define

from minicloud.cli import output
from minicloud.client import Item, Page

MAX_PREVIEW = 60
"""Tables truncate values to this many characters."""

_OPENING = '{"items": [\n'

_COLUMNS = ("key", "revision", "version", "bytes")


class _Format(Protocol):
    """Writes items in one output format."""

    def write(self, items: tuple[Item, ...]) -> None: ...

    def end(self, revision: int) -> None: ...


@define
class Listing:
    """A listing that is being written to stdout."""

    _format: _Format
    count: int = 0
    """Number of keys written."""
    more: bool = False
    """Whether there are more keys."""
    _revision: int = 0

    def add(self, page: Page, limit: int | None) -> None:
        """Write a page, but not more than ``limit`` keys in all."""
        items = page.items if limit is None else page.items[: limit - self.count]
        self.count += len(items)
        self.more = bool(page.next_cursor) or len(items) < len(page.items)
        self._revision = page.revision
        self._format.write(items)

    def end(self) -> None:
        """Write the end of the listing."""
        self._format.end(self._revision)


def listing(chosen: str | None, values: bool) -> Listing:
    """Return a listing in the chosen format."""
    name = output.list_format(chosen)
    if name == "json":
        return Listing(_Json())
    return Listing(_Table(values) if name == "table" else _Plain(values))


class _Plain:
    def __init__(self, values: bool) -> None:
        self._values = values

    def write(self, items: tuple[Item, ...]) -> None:
        output.write_keys("".join(f"{self._line(output.key_cell(item.key), item)}\n" for item in items))

    def _line(self, key: str, item: Item) -> str:
        return f"{key}\t{output.value_cell(item.value or b'')}" if self._values else key

    def end(self, revision: int) -> None:
        pass


class _Table:
    def __init__(self, values: bool) -> None:
        self._values = values
        self._widths: list[int] = []
        self._heading = True
        self._shows_expiry = False

    def write(self, items: tuple[Item, ...]) -> None:
        if not self._shows_expiry and any(item.expires_in_s is not None for item in items):
            self._shows_expiry, self._heading, self._widths = True, True, []  # A new column needs a new heading.
        rows = [
            (item.key, item.revision, item.version, item.size_bytes)
            + ((output.time_left(item.expires_in_s),) if self._shows_expiry else ())
            + ((_preview(item),) if self._values else ())
            for item in items
        ]
        columns = (*_COLUMNS, *(("expires",) if self._shows_expiry else ()), *(("value",) if self._values else ()))
        if rows:
            self._widths = output.write_page(columns, rows, self._widths, heading=self._heading)
            self._heading = False

    def end(self, revision: int) -> None:
        pass


class _Json:
    """One JSON document, with an item on each line."""

    def __init__(self) -> None:
        self._has_items = False

    def write(self, items: tuple[Item, ...]) -> None:
        if items:
            written = ",\n".join(json.dumps({**item.document, "size_bytes": item.size_bytes}) for item in items)
            output.write_text((",\n" if self._has_items else _OPENING) + written)
            self._has_items = True

    def end(self, revision: int) -> None:
        opening = "" if self._has_items else _OPENING
        output.write_line(f'{opening}\n], "revision": {revision}}}')


def _preview(item: Item) -> str:
    text = output.value_cell(item.value)
    return text if len(text) <= MAX_PREVIEW else text[: MAX_PREVIEW - 3] + "..."
