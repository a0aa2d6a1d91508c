"""Checks of a cluster that is flooded."""

from __future__ import annotations

import mmap
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from pathlib import Path

from attrs import define, field

from tests.support.cluster import Cluster, Node, wait_for
from tests.support.plain_http import Connection, NoResponse, NotSent, Request, Response

LIVEZ_TIMEOUT_S = 1.0
"""The default timeout of a health check in Kubernetes, which restarts a container after several failures."""

MEMORY_LIMIT_MB = 32
"""How much more memory a node may use after a flood than before the first one."""

MEMORY_TIMEOUT_S = 5.0
"""How long a node may take to free its memory."""

REQUEST_TIMEOUT_S = 3.0
"""How long a steady client retries a request. It is half the length of a flood, so a client that is locked out notices it."""

PAUSE_S = 0.05
"""Between two rounds of a steady client."""


class SteadyClient(threading.Thread):
    """Writes and reads through a node on one connection, and checks the node's health on new connections."""

    def __init__(self, member: Node, source_host: str | None = None) -> None:
        super().__init__(daemon=True)
        self.rounds = 0
        self.retries = 0
        self.failures: list[str] = []
        self.slowest_check_s = 0.0
        """The longest health check, without the time in which the node waited for a processor."""
        self._member = member
        self._source_host = source_host
        self._stopped = threading.Event()

    def run(self) -> None:
        try:
            self._do_rounds()
        except Exception as error:
            self.failures.append(repr(error))

    def _do_rounds(self) -> None:
        self._connection = self._connect()
        while not self._stopped.is_set():
            self.rounds += 1
            try:
                self._write_and_read(b"%d" % self.rounds)
            except (NotSent, NoResponse) as error:
                self.failures.append(str(error))
                self._connection = self._connect()
            self._check_health()
            self._stopped.wait(PAUSE_S)

    def _connect(self) -> Connection:
        return wait_for(
            lambda: Connection(self._member.http_port, https=self._member.https, source_host=self._source_host),
            "a connection",
        )

    def _write_and_read(self, value: bytes) -> None:
        target = f"/kv/steady/{self._member.name}"
        for request in (Request("PUT", f"{target}?forward", value), Request("GET", target)):
            response = self._ask(request)
            if response.status != 200 or (request.method == "GET" and response.body != value):
                self.failures.append(f"{request.method}: {response.status} {response.body!r}")

    def _ask(self, request: Request) -> Response:
        """Send a request. Retry it after retryable errors, for up to REQUEST_TIMEOUT_S from the first one."""
        deadline_s = None
        while True:
            response = self._connection.ask(request)
            deadline_s = deadline_s or self._node_time_s() + REQUEST_TIMEOUT_S
            if self._connection.is_ending:
                self._connection.close()
                self._connection = self._connect()
            if response.status < 400 or not response.json()["retryable"] or self._node_time_s() > deadline_s:
                return response
            self.retries += 1
            time.sleep(PAUSE_S)

    def _check_health(self) -> None:
        """Measure the time until /livez responds with 200. Failed connections are repeated."""
        begun_s = self._node_time_s()
        while not self._is_alive() and self._node_time_s() - begun_s <= LIVEZ_TIMEOUT_S:
            time.sleep(PAUSE_S)
        self.slowest_check_s = max(self.slowest_check_s, self._node_time_s() - begun_s)

    def _is_alive(self) -> bool:
        try:
            return self._member.ask("GET", "/livez").status == 200
        except (NotSent, NoResponse):
            return False

    def _node_time_s(self) -> float:
        """Return the time in seconds, without the time in which the node waited for a processor. Only Linux knows that."""
        try:
            waited_ns = Path(f"/proc/{self._member.running.pid}/schedstat").read_text().split()[1]
        except OSError:
            waited_ns = "0"
        return time.monotonic() - int(waited_ns) / 1e9

    def finish(self) -> None:
        """Stop after the current round."""
        self._stopped.set()
        self.join()


@define
class FloodedCluster:
    """A cluster with a steady client for each node during a flood."""

    cluster: Cluster
    memory_mb: dict[str, float]
    """The memory of each node before the first flood."""
    make_client: Callable[[Node], SteadyClient] = SteadyClient
    memory_limit_mb: float = MEMORY_LIMIT_MB
    clients: list[SteadyClient] = field(init=False)
    _terms: dict[str, int] = field(init=False)

    def __attrs_post_init__(self) -> None:
        self._terms = terms(self.cluster)
        self.clients = [self.make_client(member) for member in self.cluster.up]
        for client in self.clients:
            client.start()

    def finish(self) -> list[str]:
        """Stop the steady clients, and return all failures."""
        for client in self.clients:
            client.finish()
        failures = [f"failed: {failure}" for client in self.clients for failure in client.failures]
        if terms(self.cluster) != self._terms:
            failures.append(f"there was an election: {self._terms} became {terms(self.cluster)}")
        if self.slowest_check_s > LIVEZ_TIMEOUT_S:
            failures.append(f"/livez took {self.slowest_check_s:.2f} s")
        deadline_s = time.monotonic() + MEMORY_TIMEOUT_S
        while self.growth_mb() > self.memory_limit_mb and time.monotonic() < deadline_s:
            time.sleep(PAUSE_S)
        if self.growth_mb() > self.memory_limit_mb:
            failures.append(f"a node still has {self.growth_mb():.0f} MB more than at the start")
        return failures

    @property
    def slowest_check_s(self) -> float:
        """The longest health check of any node."""
        return max(client.slowest_check_s for client in self.clients)

    def growth_mb(self) -> float:
        """Return the growth of the node whose memory has grown the most."""
        now = memory_mb(self.cluster)
        return max(now[name] - before for name, before in self.memory_mb.items())


def terms(cluster: Cluster) -> dict[str, int]:
    """Return each node's term."""
    return {member.name: member.status()["term"] for member in cluster.up}


def memory_mb(cluster: Cluster) -> dict[str, float]:
    """Return the resident memory of each node."""
    return {member.name: _resident_bytes(member.running.pid) / 2**20 for member in cluster.up}


def _resident_bytes(pid: int) -> int:
    if sys.platform == "linux":  # A small Linux has no ps.
        pages = Path(f"/proc/{pid}/statm").read_text().split()[1]
        return int(pages) * mmap.PAGESIZE
    kibibytes = subprocess.run(["ps", "-o", "rss=", "-p", str(pid)], capture_output=True, check=True).stdout
    return int(kibibytes) * 1024
