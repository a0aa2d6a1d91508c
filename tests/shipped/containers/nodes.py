"""Requests to the three nodes of compose.yml through their published ports."""

from __future__ import annotations

import http.client
import json
import socket
from collections.abc import Iterable, Mapping

PORTS = {"node1": 9001, "node2": 9002, "node3": 9003}


class ContainerResponse:
    """An HTTP response."""

    def __init__(self, status: int, headers: Mapping[str, str], body: bytes) -> None:
        self.status, self.headers, self.body = status, headers, body

    def json(self) -> dict:
        return json.loads(self.body)

    def __str__(self) -> str:
        return f"{self.status} {self.body[:300]!r}"


def ask(node: str, method: str, path: str, body: bytes | None = None, **headers: str) -> ContainerResponse:
    """Send a request to a node."""
    connection = http.client.HTTPConnection("127.0.0.1", PORTS[node], timeout=15)
    try:
        connection.request(method, path, body, {name.replace("_", "-"): value for name, value in headers.items()})
        response = connection.getresponse()
        return ContainerResponse(response.status, dict(response.getheaders()), response.read())
    finally:
        connection.close()


def put(node: str, key: str, value: bytes, query: str = "", **headers: str) -> ContainerResponse:
    return ask(node, "PUT", f"/kv/{key}{query}", value, **headers)


def get(node: str, key: str) -> ContainerResponse:
    return ask(node, "GET", f"/kv/{key}")


def admin(node: str, path: str, **body: object) -> ContainerResponse:
    return ask(node, "POST", path, json.dumps(body).encode(), Content_Type="application/json")


def status(node: str) -> dict | None:
    """Return /raft/status, or None if the node does not respond."""
    try:
        return ask(node, "GET", "/raft/status").json()
    except (OSError, http.client.HTTPException):
        return None


def leader() -> str | None:
    """Return the first node that reports that it leads."""
    return next((node for node in PORTS if (found := status(node)) and found["is_leader"]), None)


def is_ready(node: str) -> bool:
    try:
        return ask(node, "GET", "/readyz").status == 200
    except (OSError, http.client.HTTPException):
        return False


def member(node_id: str) -> dict:
    """Return the leader's information about a member, or an empty dict."""
    response = ask(leader() or "node1", "GET", "/cluster/members")
    return next((each for each in response.json()["members"] if each["node_id"] == node_id), {})


def are_free(ports: Iterable[int]) -> bool:
    """Return whether no process listens on these ports of 127.0.0.1."""
    for port in ports:
        with socket.socket() as probe:
            if probe.connect_ex(("127.0.0.1", port)) == 0:
                return False
    return True
