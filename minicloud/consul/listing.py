"""``?recurse`` and ``?keys``: all keys with a prefix, at one revision. Consul has no pages, so a long list is streamed like an export."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from itertools import islice
from typing import Protocol

from twisted.internet.defer import Deferred
from twisted.internet.task import deferLater

from minicloud.consul.documents import Empty, encode, entry, json_text, read_lines
from minicloud.consul.parsing import ReadQuery
from minicloud.durations import DEFAULT_TIMEOUT_S
from minicloud.http.messages import LazyResponse, Response, StreamedResponse
from minicloud.http.output import PieceSender
from minicloud.http.problems import Code
from minicloud.kv.ranges import KeyRange
from minicloud.kv.records import Record
from minicloud.limits import MAX_PAGE_ITEMS
from minicloud.node.node import Node
from minicloud.web.limits import MAX_EXPORTS, MAX_PAGE_BYTES
from minicloud.web.request import KvRequest
from minicloud.web.routes.listing import entries
from minicloud.web.site import Site

RETRY_S = 0.05
"""How often a long list checks whether one of the MAX_EXPORTS has ended. One change wakes all who wait for its prefix."""


def listing(site: Site, request: KvRequest[ReadQuery], quiet_index: int) -> Response | Deferred[Response]:
    """Return the keys whose prefix is ``request.key``. See ``blocking.Respond`` for ``quiet_index``."""
    node, query, keys = site.node, request.options, KeyRange(request.key)
    store = node.store
    lines = read_lines(node, quiet_index or store.revision, query.stale)
    if query.keys:
        names = [name for name, _ in islice(entries(store, keys, query.separator), MAX_PAGE_ITEMS + 1)]
        if not names and request.key:
            return Empty(404, header_lines=lines)
        if len(names) <= MAX_PAGE_ITEMS:
            return LazyResponse(200, header_lines=lines, build=lambda: json_text(names, query.pretty))
    elif store.count(keys) <= MAX_PAGE_ITEMS:
        found = list(store.items(keys))
        if not found:
            return Empty(404, header_lines=lines)
        if sum([len(record.value) for _, record in found]) <= MAX_PAGE_BYTES:
            return LazyResponse(
                200, header_lines=lines, build=lambda: json_text([entry(node, *each) for each in found], query.pretty)
            )
    return long_list(
        site, request, lines, partial(_KeyItems, node, request.key, query), partial(listing, site, request, 0)
    )


def long_list(
    site: Site,
    request: KvRequest[ReadQuery],
    header_lines: bytes,
    freeze: Callable[[], Items],
    again: Callable[[], Response | Deferred[Response]],
) -> Response | Deferred[Response]:
    """Stream the items that ``freeze`` captures in this reactor turn. If too many lists are being sent, call ``again`` later."""
    if site.exports < MAX_EXPORTS:
        return StreamedResponse(
            200, header_lines=header_lines, begin=lambda stream: PieceSender(_Array(site, freeze()), stream)
        )
    query = request.options
    if site.now() >= request.started_at + (query.wait_s if query.index else 0) + DEFAULT_TIMEOUT_S:
        raise Code.OVERLOADED(
            f"{MAX_EXPORTS} clients are reading many keys from this node; try again, or ask another node."
        )
    return deferLater(site.reactor, RETRY_S, lambda: None).addCallback(lambda _: again())


class Items(Protocol):
    """The items of a long list. There is at least one."""

    def next_items(self) -> Sequence[object] | None:
        """Return a few hundred items at most, or None at the end."""

    def free_in_steps(self) -> Iterator[None]:
        """See Pieces."""


class _Array:
    """Items as JSON (implements Pieces)."""

    def __init__(self, site: Site, items: Items) -> None:
        self._site = site
        self._items = items
        self._before = b"["
        """What comes before the next item; empty once the array has ended."""
        site.exports += 1

    def next_piece(self) -> bytes | None:
        """Return the next items."""
        items = self._items.next_items()
        if items is None:
            end, self._before = b"]" if self._before else None, b""
            return end
        if not items:
            return b""
        before, self._before = self._before, b","
        return before + encode(items)[1:-1]

    def free_in_steps(self) -> Iterator[None]:
        """Free the other items."""
        self._site.exports -= 1
        return self._items.free_in_steps()


class _KeyItems:
    """The entries or names with a prefix (implements Items)."""

    def __init__(self, node: Node, prefix: str, query: ReadQuery) -> None:
        self._node = node
        self._prefix = prefix
        self._query = query
        self._view = node.store.freeze_range(KeyRange(prefix))
        self._last_name = ""

    def next_items(self) -> Sequence[object] | None:
        """Return the items for the next few hundred keys."""
        records = self._view.next_records()
        if not records:
            return None
        found = [(key, record) for key, record in records.items() if key.startswith(self._prefix)]
        return list(self._names(found)) if self._query.keys else [entry(self._node, *each) for each in found]

    def _names(self, found: Iterable[tuple[str, Record]]) -> Iterator[str]:
        separator = self._query.separator
        for key, _ in found:
            place = key.find(separator, len(self._prefix)) if separator else -1
            name = key if place < 0 else key[: place + len(separator)]
            if name != self._last_name:
                self._last_name = name
                yield name

    def free_in_steps(self) -> Iterator[None]:
        """Free the rest of the view."""
        return self._view.free_in_steps()
