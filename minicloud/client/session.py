"""What all parts of one client share: its methods, watches, mirrors, settings, locks and leases."""

from __future__ import annotations

import logging
import re
from collections.abc import Coroutine
from functools import partial
from typing import TYPE_CHECKING, Any, Protocol
from urllib.parse import parse_qsl

from attrs import define, evolve, field, frozen

from minicloud.client import responses
from minicloud.client.arguments import checked_timeout
from minicloud.client.fences import DefaultFences
from minicloud.client.requests import ClientRequest
from minicloud.client.routing.router import Router
from minicloud.client.transports.interface import NodeResponse, Transport

if TYPE_CHECKING:
    from minicloud.client.call_queue import CallQueues

_STALE_FLAG = re.compile(r"[?&]stale(?:&|$)")

_log = logging.getLogger("minicloud")


@define
class StaleReads:
    """Tracks which servers have given this client stale reads that may be incomplete.

    A *stale read* is served from the node's own data, without asking the leader. After a crash, a
    node cannot tell which entries of its log are committed until it hears from a leader. So its
    values and its backups may be older than those that it served before.
    """

    # The servers that have answered without having heard from a leader.
    restarted_servers: set[str] = field(factory=set)
    logs: bool = True  # Whether to warn once for each such server. ``cloudctl`` prints its own warning instead.

    def check(self, request: ClientRequest, response: NodeResponse) -> None:
        """For a stale read from a node without leader contact, warn, and record the server."""
        if response.status >= 400 or not _STALE_FLAG.search(request.target):
            return
        if response.header("Minicloud-Last-Contact-Ms") or response.server in self.restarted_servers:
            return
        self.restarted_servers.add(response.server)
        if self.logs:
            _log.warning(
                "Stale reads from %s may lack keys and changes: "
                "that node has not heard from a leader since it started.",
                response.server,
            )


@frozen(eq=False)
class Session:
    router: Router
    transport: Transport
    timeout_s: float
    fences: DefaultFences
    stale_reads: StaleReads = field(factory=StaleReads)
    queues: CallQueues | None = None  # Only an ``AsyncClient`` limits how many calls run at once.

    def with_timeout(self, timeout_s: float) -> Session:
        return evolve(self, timeout_s=checked_timeout(timeout_s))

    def urgent(self) -> Session:
        return evolve(self, queues=None)

    async def send(self, request: ClientRequest, wait_s: float = 0.0) -> NodeResponse:
        """Send a request, with retries. ``wait_s`` extends the timeout, as for a long poll."""
        response = await self.call(request, wait_s)
        if "stale" in request.target:  # Only a shortcut: ``check`` tests for the flag exactly.
            self.stale_reads.check(request, response)
        if response.status >= 400 and request.writes:
            self.report_loss(request, response)
        return response

    def call(self, request: ClientRequest, wait_s: float) -> Coroutine[Any, Any, NodeResponse]:
        """Like ``send``, but draw no conclusions from the response."""
        if self.queues is None or request.stays_open:
            return self.router.call(request, self.timeout_s, extra_s=wait_s)
        return self.queues.of_running_loop().run(partial(self.router.call, extra_s=wait_s), request, self.timeout_s)

    def report_loss(self, request: ClientRequest, response: NodeResponse) -> None:
        problem = responses.problem(response)
        if problem.code == "fence_lost":
            fence_or_lease_id = dict(parse_qsl(request.target.partition("?")[2])).get("fence")
        elif problem.code == "lease_not_found":
            fence_or_lease_id = problem.document.get("lease")
        else:
            return
        # The registry has all locks and leases of this process. The servers identify the cluster.
        servers = {response.server, *self.router.configured}
        self.transport.runtime.lock_registry.report_refusal(servers, str(fence_or_lease_id), problem.detail)


class HasSession(Protocol):
    @property
    def _session(self) -> Session: ...


def session_of(owner: HasSession) -> Session:
    return owner._session  # noqa: SLF001 (Users see and subclass the clients, so the attribute is private.)
