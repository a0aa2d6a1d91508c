"""The store that a tool uses, and the snippets of the guide that configure the tool."""

from __future__ import annotations

import base64
import contextlib
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest
from attrs import frozen

from tests.interop.programs import TOKEN
from tests.interop.relay import Relay
from tests.support import document
from tests.support.cluster import Cluster
from tests.support.plain_http import Response, ask_once

GUIDE = "docs/consul.md"
ADDRESS_IN_GUIDE = "127.0.0.1:9001"

RENEWAL_LIMIT_S = 60

KILL_INTERVAL_S = 9
"""Shorter than any session lives. If an election restarted the time of sessions, none would ever end."""


def example(mark: str) -> document.Example:
    examples = document.examples(GUIDE) + document.examples("docs/moving.md")
    (found,) = (example for example in examples if example.block.mark == mark)
    return found


def snippet(mark: str, port: int) -> str:
    """Return a block of the guide, for the node with this port."""
    return example(mark).block.text.replace(ADDRESS_IN_GUIDE, f"127.0.0.1:{port}")


@frozen
class ConsulStore:
    """Three nodes that need the token for everything, or a real Consul."""

    ports: tuple[int, int]
    """Of the two nodes that began as followers."""
    cluster: Cluster | None

    @property
    def port(self) -> int:
        return self.ports[0]

    @property
    def variables(self) -> dict[str, str]:
        """The variables that the guide sets."""
        _export, *assignments = snippet("consul-variables", self.port).split()
        return dict(assignment.split("=") for assignment in assignments)

    @property
    def nodes(self) -> Cluster:
        return self.cluster or pytest.skip("this test needs minicloud")

    def ask(self, method: str, path: str, body: bytes = b"") -> Response:
        return ask_once(self.port, method, f"/v1/{path}", body, {"X-Consul-Token": TOKEN})

    def entries(self, prefix: str) -> dict[str, Any]:
        """Return the entries with a prefix by their keys, with decoded values."""
        response = self.ask("GET", f"kv/{prefix}?recurse")
        assert response.status in (200, 404), response
        found = response.json() if response.status == 200 else []
        return {entry["Key"]: entry | {"Value": base64.b64decode(entry["Value"] or "")} for entry in found}

    def freeze_leader_before_renewal(self, network: Relay) -> None:
        """Freeze the leader just before the next renewal in ``network`` reaches the node at ``port``."""
        cluster = self.nodes
        leader = cluster.leader()
        assert cluster.members[leader].http_port != self.port, "the renewal goes through a follower"
        is_frozen = threading.Event()

        def freeze(request: bytes) -> None:
            if request.startswith(b"PUT /v1/session/renew/") and not is_frozen.is_set():
                cluster.freeze(leader)
                is_frozen.set()

        network.before_request = freeze
        assert is_frozen.wait(RENEWAL_LIMIT_S), "the tool renews its session"

    @contextlib.contextmanager
    def losing_leaders(self) -> Iterator[list[str]]:
        """Kill and restart the leader again and again, be it a tool's own node or not. The list gets each one's name."""
        cluster, killed, is_over = self.nodes, [], threading.Event()

        def kill_leaders() -> None:
            due = time.monotonic() + KILL_INTERVAL_S / 2
            while not is_over.wait(due - time.monotonic()):
                due += KILL_INTERVAL_S
                leader = cluster.leader()
                cluster.kill(leader)
                killed.append(leader)
                cluster.leader()
                cluster.start(leader)
                cluster.wait_ready(leader)

        with ThreadPoolExecutor(1) as thread:
            killing = thread.submit(kill_leaders)
            try:
                yield killed
            finally:
                is_over.set()
                killing.result()
