"""GET and HEAD of ``/kv``: lists keys in order, page by page, or counts them.

Each page is a separate read with its own consistency, and shows the store at one revision. The next page may show a later
revision. A key that exists throughout the listing appears exactly once. With a delimiter, keys are rolled up into prefixes, like files
into folders (see ``rollup``). These prefixes are sorted among the keys, and count towards the page's limit.
"""

from __future__ import annotations

from functools import partial
from typing import Any

import msgspec
from attrs import evolve, frozen

from minicloud.http.messages import NO_STORE, LazyResponse, Response, Result, json_line
from minicloud.kv.commands import Record
from minicloud.kv.ranges import KeyRange
from minicloud.limits import MAX_PAGE_ITEMS
from minicloud.web.headers import prefers
from minicloud.web.keys.consistency import ReadOptions, read
from minicloud.web.keys.cursors import Place, make_cursor, place_of_cursor
from minicloud.web.keys.export import NDJSON_TYPE, export
from minicloud.web.keys.items import KeyDocument, item, item_without_value
from minicloud.web.keys.rollup import beyond, count_below, entries
from minicloud.web.limits import (
    DEFAULT_PAGE_ITEMS,
    MAX_DELIMITER_BYTES,
    MAX_PAGE_BYTES,
    MAX_SEARCHED_KEYS,
    MAX_SHORT_VALUE_BYTES,
)
from minicloud.web.node_interface import NodeInterface
from minicloud.web.options import FLAG, PART_OF_KEY, TEXT, OptionKind, integer, option, options_of
from minicloud.web.problems import bad_parameter
from minicloud.web.request import KEYS_TEMPLATE, KvRequest
from minicloud.web.routes import Access, route
from minicloud.web.services import Services

_encode = msgspec.json.Encoder().encode


class PrefixDocument(msgspec.Struct, gc=False):
    """A common prefix, and the number of keys under it."""

    prefix: str
    count: int


class PageDocument(msgspec.Struct, kw_only=True):
    """A page of keys."""

    items: list[KeyDocument]
    prefixes: list[PrefixDocument] | msgspec.UnsetType = msgspec.UNSET
    searched: int | msgspec.UnsetType = msgspec.UNSET
    revision: int
    next_cursor: str | None


class CountDocument(msgspec.Struct):
    """The number of keys."""

    count: int
    revision: int


def _delimiter(text: str) -> str | None:
    return PART_OF_KEY.parse(text) if 1 <= len(text.encode("utf-8")) <= MAX_DELIMITER_BYTES else None


_DELIMITER = OptionKind(
    f"1 to {MAX_DELIMITER_BYTES} bytes, such as /",
    _delimiter,
    {**PART_OF_KEY.schema, "minLength": 1, "maxLength": MAX_DELIMITER_BYTES},
)


@frozen
class ListOptions(ReadOptions):
    """The options of a listing."""

    prefix: str = option(PART_OF_KEY, "Only keys with this prefix.", "")
    start: str = option(PART_OF_KEY, "Begin at this key.", "")
    limit: int | None = option(
        integer(1, MAX_PAGE_ITEMS), f"How many items a page may have. By default {DEFAULT_PAGE_ITEMS}.", None
    )
    cursor: str | None = option(TEXT, "The `next_cursor` of the page before. If empty: the first page.", None)
    keys_only: bool = option(FLAG, "Sizes instead of values.", False)
    values_up_to: int | None = option(
        integer(0, MAX_SHORT_VALUE_BYTES), "With `keys_only`: also the values of at most this many bytes.", None
    )
    counts: bool = option(FLAG, "Only the number of keys.", False, name="count")
    contains: str = option(PART_OF_KEY, "Only keys with this text anywhere in them.", "")
    delimiter: str = option(
        _DELIMITER, "Group keys like folders. With `/`, the keys `a/b` and `a/c` appear as one prefix, `a/`.", ""
    )

    def __attrs_post_init__(self) -> None:
        super().__attrs_post_init__()
        if self.counts:
            self.reject("count", "limit", "keys_only", "cursor", "delimiter", "contains")
        if self.values_up_to is not None and not self.keys_only:
            raise bad_parameter("values_up_to needs keys_only: without it, a listing has all values")
        if self.contains and self.delimiter:
            raise bad_parameter("contains and delimiter cannot be combined")

    def reject(self, wanted: str, *names: str) -> None:
        """Raise Problem (400) if a parameter in ``names`` is set."""
        declared = options_of(ListOptions)
        conflicting = [name for name in names if getattr(self, declared[name].name) != declared[name].default]
        if conflicting:
            raise bad_parameter(f"{wanted} cannot be combined with {' and '.join(conflicting)}")

    @property
    def keys(self) -> KeyRange:
        """The keys to list. Raises Problem (400) for a wrong cursor."""
        keys = KeyRange(self.prefix, self.start)
        # An empty cursor means the first page, so that a loop over pages can use the same request each time.
        if not self.cursor:
            return keys
        place = place_of_cursor(self.cursor, self.prefix)
        if not place.rolled_up:
            return evolve(keys, after=place.name)
        rest = beyond(keys, place.name)
        if rest is None:
            raise bad_parameter("cursor: no key can follow this cursor; expected the next_cursor of the page before")
        return rest


@route(
    "GET",
    KEYS_TEMPLATE,
    Access.READER,
    options=ListOptions,
    returns=(PageDocument, CountDocument, NDJSON_TYPE),
)
def list_keys(site: Services, request: KvRequest) -> Result:
    """List, count or export keys."""
    options: ListOptions = request.options
    if prefers(request.headers, NDJSON_TYPE):
        options.reject("an export", "limit", "cursor", "delimiter", "count", "values_up_to")
        respond = partial(export, site, options.keys, options.contains, options.keys_only)
    else:
        respond = partial(_respond, site, options, options.keys)
    return read(site.node, request, options, respond)


def _respond(site: Services, options: ListOptions, keys: KeyRange, header_lines: bytes) -> Response:
    return LazyResponse(200, header_lines=NO_STORE + header_lines, build=partial(_body, site, options, keys))


def _body(site: Services, options: ListOptions, keys: KeyRange) -> bytes:
    """Build the page. The store may have applied more writes since the consistency check; a newer state is just as valid."""
    store = site.node.store
    if options.counts:
        return json_line(CountDocument(store.count(keys), store.revision))
    return json_line(_page(site.node, options, keys))


def _page(node: NodeInterface, options: ListOptions, keys: KeyRange) -> PageDocument:
    """Return a page.

    A full page gets a cursor only if another entry follows, so the loop looks one entry ahead.
    With ``contains``, a page ends after MAX_SEARCHED_KEYS keys, even if none matched. The page's ``searched`` field counts the keys
    that the page covers, matching or not. It leaves out keys after the cursor, even if the loop has looked at them.
    """
    store, limit = node.store, options.limit or DEFAULT_PAGE_ITEMS
    items: list[Any] = []
    prefixes: list[Any] = []
    # Entries are encoded one by one, so that the page can end before it exceeds MAX_PAGE_BYTES.
    room_bytes, last, end = MAX_PAGE_BYTES, None, None
    for searched, (name, record) in enumerate(entries(store, keys, options.delimiter), start=1):
        if options.contains not in name:
            if searched < MAX_SEARCHED_KEYS:
                continue
            end = Place(name)
            break
        # JSON encoding never shrinks a value. So if the raw value does not fit on the page, skip encoding it.
        least_bytes = 0 if record is None or options.keys_only else len(record.value)
        full = len(items) + len(prefixes) == limit or least_bytes > room_bytes
        encoded = b"" if full and last else _encode_entry(node, options, keys, name, record)
        room_bytes -= len(encoded) + len(b",")
        if last and (full or room_bytes < 0):
            end = last
            break
        if record is None:
            prefixes.append(msgspec.Raw(encoded))
        else:
            items.append(msgspec.Raw(encoded))
        last = Place(name, rolled_up=record is None)
    page = PageDocument(
        items=items,
        revision=store.revision,
        next_cursor=None if end is None else make_cursor(options.prefix, end),
    )
    if options.delimiter:
        page.prefixes = prefixes
    if options.contains:
        left = 0 if end is None else store.count(evolve(keys, after=end.name))
        page.searched = store.count(keys) - left
    return page


def _encode_entry(node: NodeInterface, options: ListOptions, keys: KeyRange, name: str, record: Record | None) -> bytes:
    """Return an entry of a page as JSON."""
    if record is None:
        return _encode(PrefixDocument(name, count_below(node.store, keys, name)))
    if not options.keys_only:
        return _encode(item(node, name, record))
    is_short = options.values_up_to is not None and len(record.value) <= options.values_up_to
    shown = item(node, name, record) if is_short else item_without_value(node, name, record)
    shown.size_bytes = len(record.value)
    return _encode(shown)
