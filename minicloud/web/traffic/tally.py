"""Adds up the requests of each token, kind and top-level folder.

Neither the number of requests nor their size says what they cost: a search may take milliseconds,
and return nothing. So rows, folders and addresses are all ranked by time.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Mapping
from typing import NamedTuple

import msgspec
from attrs import define, field

from minicloud.common.limits import MAX_TOP_ADDRESSES
from minicloud.http.messages import Request
from minicloud.http.meter import FailedHandshake, Usage
from minicloud.node.node import Node
from minicloud.web.forwarding.batches import BATCH_PATH
from minicloud.web.forwarding.relay import is_forwarded
from minicloud.web.middleware.access import AccessControl
from minicloud.web.traffic.labels import label, pattern_and_key

MAX_KINDS = 500  # Further kinds of request share a row, so that clients cannot fill the node's memory.

MAX_FOLDERS = 500  # How many folders are counted separately, in all kinds together.

MAX_FOLDERS_OF_KIND = 25  # How many folders of one kind are counted separately, in order to find the busiest.

SHOWN_FOLDERS = 5  # The busiest folders of a kind keep their rows. The others are merged into one.

HANDSHAKE_FAILED = 525  # The status under which failed TLS handshakes are counted. Clients accept only a number there.


class TopRowDocument(msgspec.Struct, kw_only=True):
    """The requests of one token, kind and top-level folder."""

    token: str | None
    """The token's name, ``(admin)`` or ``(invalid)``. Null without a token."""
    addresses: list[str]
    """At most 100 of the clients' addresses, the most active first."""
    request: str
    """Such as ``PUT /kv/carts/…``. The ellipsis stands for the rest of the keys."""
    forwarded: bool
    """Whether followers have forwarded these requests.

    They count them, so this row has only the time.
    """
    busy_seconds: float
    """How long the node worked on these requests, without consensus and the disk."""
    requests: int
    """How many requests got their response."""
    bytes: int
    """The size of the bodies, in both directions."""
    failed: dict[str, int]
    """The number of errors and redirects, by status.

    499 means that the client had left, and 525 that its TLS handshake has failed.
    """
    open: int
    """How many requests and streams were in progress at the end."""


class _Kind(NamedTuple):
    token: str | None
    pattern: str
    is_forwarded: bool


@define
class _Row:
    is_forwarded: bool
    key: str  # The only key so far, or else the deepest folder that contains all keys.
    has_several_keys: bool = False
    busy_s: float = 0.0
    busy_s_by_address: defaultdict[str, float] = field(factory=lambda: defaultdict(float))
    requests: int = 0
    body_bytes: int = 0
    failed: Counter[int] = field(factory=Counter)
    open: int = 0

    def add_key(self, key: str) -> None:
        if key != self.key and not self.has_several_keys:
            self.has_several_keys = True
            self.key = _parent(self.key)
        while not key.startswith(self.key):
            self.key = _parent(self.key[:-1])

    def add_address(self, address: str, busy_s: float) -> None:
        if address in self.busy_s_by_address or len(self.busy_s_by_address) < MAX_TOP_ADDRESSES:
            self.busy_s_by_address[address] += busy_s

    def merge(self, other: _Row) -> None:
        self.add_key(other.key)
        for address, busy_s in other.busy_s_by_address.items():
            self.add_address(address, busy_s)
        self.busy_s += other.busy_s
        self.requests += other.requests
        self.body_bytes += other.body_bytes
        self.failed += other.failed
        self.open += other.open


class Tally:
    def __init__(self, node: Node, access: AccessControl) -> None:
        self._node = node
        self._access = access
        # The rows of each kind by folder. None stands for all folders beyond the limits.
        self._rows: defaultdict[_Kind, dict[str | None, _Row]] = defaultdict(dict)
        self._row_count = 0

    def add_work(self, served: Mapping[Request | FailedHandshake, Usage], seconds: float) -> None:
        """Count a piece of work (implements ``Observer``). Its requests share its time equally."""
        shown = []
        for each, usage in served.items():
            if isinstance(each, FailedHandshake):
                self._add_failed_handshake(each.address, usage.setup_s)
            elif not self._is_hidden(each):
                shown.append(each)
        for request in shown:
            usage = served[request]
            share_s = seconds / len(shown) + usage.setup_s
            row = self._row_of(request)
            row.busy_s += share_s
            row.add_address(request.address, share_s)
            if row.is_forwarded:
                continue
            row.body_bytes += usage.body_bytes
            if usage.status:
                row.requests += 1
            if usage.status >= 300 and usage.status != 304:
                row.failed[usage.status] += 1

    def _add_failed_handshake(self, address: str, busy_s: float) -> None:
        rows = self._rows[_Kind(token=None, pattern="(failed TLS handshake)", is_forwarded=False)]
        row = rows.setdefault(None, _Row(is_forwarded=False, key=""))
        row.busy_s += busy_s
        row.add_address(address, busy_s)
        row.requests += 1
        row.failed[HANDSHAKE_FAILED] += 1

    def add_open(self, request: Request) -> None:
        if not (self._is_hidden(request) or is_forwarded(request, self._access)):
            row = self._row_of(request)
            row.open += 1
            row.add_address(request.address, 0.0)

    def finish(self) -> list[TopRowDocument]:
        """Return the rows, the busiest first. Call this only once."""
        documents = [self._document(kind, row) for kind, rows in self._rows.items() for row in _merged(rows)]
        return sorted(documents, key=lambda row: (row.busy_seconds, row.open), reverse=True)

    def _is_hidden(self, request: Request) -> bool:
        """Observers are hidden, and so is the envelope of forwarded writes.

        Its time belongs to the writes in it.
        """
        return request.route == "/top?wait" or (request.route == BATCH_PATH and is_forwarded(request, self._access))

    def _row_of(self, request: Request) -> _Row:
        pattern, key = pattern_and_key(request)
        kind = _Kind(self._access.token_name(request), pattern, is_forwarded(request, self._access))
        if len(self._rows) >= MAX_KINDS and kind not in self._rows:
            kind = _Kind(None, "(all others)", kind.is_forwarded)
            key = ""
        rows = self._rows[kind]
        folder: str | None = key[: key.find("/", 1) + 1]  # That of "/app/db" is "/app/".
        if folder not in rows and (len(rows) >= MAX_FOLDERS_OF_KIND or self._row_count >= MAX_FOLDERS):
            folder = None
        if folder not in rows:
            rows[folder] = _Row(kind.is_forwarded, key)
            self._row_count += 1
        row = rows[folder]
        row.add_key(key)
        return row

    def _document(self, kind: _Kind, row: _Row) -> TopRowDocument:
        return TopRowDocument(
            token=kind.token,
            addresses=sorted(row.busy_s_by_address, key=row.busy_s_by_address.__getitem__, reverse=True),
            request=label(self._node, kind.pattern, row.key, has_several_keys=row.has_several_keys),
            forwarded=kind.is_forwarded,
            busy_seconds=round(row.busy_s, 6),
            requests=row.requests,
            bytes=row.body_bytes,
            failed={str(status): count for status, count in row.failed.most_common()},
            open=row.open,
        )


def _merged(rows: Mapping[str | None, _Row]) -> list[_Row]:
    """Return the rows of the busiest folders, and one row for all other folders."""
    ranked = [row for folder, row in rows.items() if folder is not None]
    ranked.sort(key=lambda row: (row.busy_s, row.open), reverse=True)
    if None in rows:
        ranked.append(rows[None])
    for row in ranked[SHOWN_FOLDERS + 1 :]:
        ranked[SHOWN_FOLDERS].merge(row)
    return ranked[: SHOWN_FOLDERS + 1]


def _parent(key: str) -> str:
    return key[: key.rfind("/") + 1]
