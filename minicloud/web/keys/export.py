"""Export: streams every matching key as a line of JSON. It shows the store at one revision, however slowly the client reads."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import partial

import msgspec

from minicloud.http.messages import NO_STORE, Response, StreamedResponse, overloaded
from minicloud.http.output import Stream
from minicloud.http.pieces import Pieces, PieceSender
from minicloud.kv.ranges import KeyRange
from minicloud.kv.views import FrozenView
from minicloud.web.keys.items import item, item_without_value
from minicloud.web.limits import MAX_EXPORTS
from minicloud.web.services import Services

NDJSON_TYPE = b"application/x-ndjson"

_encode_lines = msgspec.json.Encoder().encode_lines


def export(site: Services, keys: KeyRange, contains: str, keys_only: bool, header_lines: bytes) -> Response:
    """Stream the keys of a range, filtered by ``contains``. Raises Problem (503)."""
    return stream_lines(site, partial(ExportedLines, site, keys, contains, keys_only), header_lines)


def stream_lines(site: Services, freeze: Callable[[], Pieces], header_lines: bytes) -> Response:
    """Return a stream of lines of JSON. Raises Problem (503).

    ``freeze`` captures the store's current state and returns its lines. It is called in the reactor turn that sends the response
    header, so the lines match the header's ``Minicloud-Revision``.
    """
    if site.exports >= MAX_EXPORTS:
        raise overloaded(f"{MAX_EXPORTS} exports are in progress on this node; try again, or ask another node.")

    def begin(stream: Stream) -> None:
        PieceSender(freeze(), stream)

    return StreamedResponse(200, content_type=NDJSON_TYPE, header_lines=NO_STORE + header_lines, begin=begin)


class ExportedLines:
    """The lines of an export, all of one revision (implements Pieces)."""

    def __init__(self, site: Services, keys: KeyRange, contains: str, keys_only: bool) -> None:
        self._site = site
        self._view: FrozenView = site.node.store.freeze_range(keys)
        self.revision = self._view.revision
        self._first, self._end = keys.first, keys.end
        self._contains = contains
        self._item = item_without_value if keys_only else item
        site.exports += 1

    def next_piece(self) -> bytes | None:
        """Return the lines of the next few hundred keys."""
        records = self._view.next_records()
        if not records:
            return None
        first, end, contains = self._first, self._end, self._contains
        return _encode_lines(
            [
                self._item(self._site.node, key, record)
                for key, record in records.items()
                if key >= first and (end is None or key < end) and contains in key
            ]
        )

    def free_in_steps(self) -> Iterator[None]:
        """Free the rest of the view."""
        self._site.exports -= 1
        return self._view.free_in_steps()
