"""Writes the lines of ``access.jsonl``: who has read values, and who was refused.

A route that can show values names their keys in ``KvRequest.shown``.
"""

from __future__ import annotations

from collections import Counter
from math import inf
from typing import Any

from minicloud.audit.log import AuditLog
from minicloud.common.authors import ANONYMOUS
from minicloud.http.messages import CLIENT_GONE, Request
from minicloud.http.server import Server
from minicloud.node.node import Node
from minicloud.web.forwarding.relay import is_forwarded
from minicloud.web.middleware.access import AccessControl
from minicloud.web.request import KeyOrPrefix, KvRequest
from minicloud.web.traffic.labels import key_of, label, route_of

HOUR_S = 3600.0  # A line is written once in this time.

MAX_LINES = 1000  # In an hour, for one author, address and action. One more line stands for all keys.

# How many lines, and how many counts of lines, are remembered. Each takes about 100 bytes. If there
# are more, lines are repeated.
MAX_REMEMBERED = 50_000


class AccessLog:
    def __init__(self, audit: AuditLog, node: Node, server: Server, access: AccessControl) -> None:
        self._audit = audit
        self._node = node
        self._server = server
        self._access = access
        self._hour_ends_at = -inf
        # Both hold only hashes, because a key may be long.
        self._written: set[int] = set()
        self._line_counts: Counter[int] = Counter()

    def tick(self) -> None:
        """Begin a new hour when it is due. A watch that is still open gets its line again."""
        now = self._server.now()
        if now < self._hour_ends_at:
            return
        self._hour_ends_at = now + HOUR_S
        self._written.clear()
        self._line_counts.clear()
        for connection in self._server.connections:
            if connection.stream is not None and (request := connection.lasting_request) is not None:
                self.note(request, 200)

    def note(self, request: Request, status: int) -> None:
        """Write the lines for a response. Those of a forwarded request are the follower's job."""
        if not isinstance(request, KvRequest):
            return
        # A copy may have read its source although its client never learns that.
        if status < 300 or (request.is_submitted and status in (CLIENT_GONE, 504)):
            if request.shown and request.method != b"HEAD" and not is_forwarded(request, self._access):
                for keys in request.shown:
                    self._add(request, "read", "", keys)
        elif status in (401, 403) and not is_forwarded(request, self._access):
            self._add(request, "refused", route_of(request), _refused_keys(request, status))

    def _add(self, request: KvRequest[Any], action: str, route: str, keys: KeyOrPrefix | None) -> None:
        by = self._access.token_name(request) or ANONYMOUS
        source = hash((by, request.address, action))
        line = hash((source, route, keys))
        if line in self._written or (count := self._line_counts[source]) > MAX_LINES:
            return
        fields: dict[str, object] = {"by": by, "address": request.address, "action": action}
        if count == MAX_LINES:
            fields |= {"prefix": "", "many": True}
        else:
            if route:
                fields["route"] = route
            if keys is not None:
                name, is_prefix = keys
                fields["prefix" if is_prefix else "key"] = label(self._node, "{key}", name, has_several_keys=False)
        if self._audit.add_access(fields):
            self._remember(source, line)

    def _remember(self, source: int, line: int) -> None:
        for memory in (self._written, self._line_counts):
            if len(memory) >= MAX_REMEMBERED:
                memory.clear()
        self._written.add(line)
        self._line_counts[source] += 1


def _refused_keys(request: KvRequest[Any], status: int) -> KeyOrPrefix | None:
    """Return None for a search text. Without a valid token, nobody chooses a line's text."""
    if request.token is None or status == 401 or b"minicloud-prefix" in request.headers:
        return None
    return request.refused or key_of(request)
