"""A fake cluster of one node, on a real socket and in its own thread, for tests that start processes."""

from __future__ import annotations

import contextlib
import json
import ssl
from collections.abc import Iterator
from typing import Any

from tests.support.threaded_server import ReceivedRequest, Reply, ThreadedServer


@contextlib.contextmanager
def fake_node(https: ssl.SSLContext | None = None) -> Iterator[str]:
    """Serve a cluster of one node, and yield its ``host:port``. ``https``: serve only HTTPS, with this context."""
    with ThreadedServer(lambda request: _respond(request, server.address), https=https, keep_alive=True) as server:
        yield server.address


def _respond(request: ReceivedRequest, address: str) -> Reply:
    path, _, query = request.target.partition("?")
    if request.method == "PUT":
        return _json({"key": "k", "revision": 4, "created": True})
    if request.method == "DELETE":
        return _json({"key": "k", "revision": 5, "deleted": 0 if "prefix=" in query else True})
    if request.method == "POST" or path == "/raft/ping":
        return Reply(204)
    if "format=json" in query:
        return _json({"key": "k", "value": "value", "revision": 4, "create_revision": 4, "version": 1})
    if path.startswith("/kv/"):
        return Reply(200, b"value", {"Content-Type": "application/octet-stream", "ETag": '"4"'})
    return _json(_documents(address)[path])


def _documents(address: str) -> dict[str, Any]:
    item = {"key": "k", "revision": 4, "create_revision": 4, "version": 1, "size_bytes": 5}
    member = {"node_id": "node1", "raft_addr": "127.0.0.1:9011", "suffrage": "Voter", "is_leader": True}
    return {
        "/kv": {"items": [item], "revision": 4, "next_cursor": None},
        "/cluster/members": {"members": [member | {"http_addr": address}], "failure_tolerance": 0},
        "/raft/status": {"node_id": "node1", "state": "Leader", "term": 1},
    }


def _json(document: dict[str, Any]) -> Reply:
    return Reply(200, json.dumps(document).encode(), {"Content-Type": "application/json"})
