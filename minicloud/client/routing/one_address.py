"""Retries for a client that has only one address.

If that address is silent, it may be a load balancer that has chosen a hung node. A new connection
may then reach a working node. But it may also be a single slow node, which needs more time. So a
retry gets all the time that is left, and is repeated on new connections at growing intervals.

For example, a GET has a timeout of 30 s, and every connection is silent:

 0 s  The first attempt begins. It is abandoned after 2 s, as at any other server.
 2 s  The retry begins. It stays open until the timeout.
 6 s  The retry is repeated on a new connection, and again at 14 s. The first response wins.

After such a silence, the client's other calls begin with longer intervals, too. That keeps them
from flooding an overloaded node with connections; see ``AttemptSender.patience_s``.
"""

from __future__ import annotations

from math import inf

from attrs import frozen

from minicloud.client.requests import ClientRequest
from minicloud.client.routing.addresses import Addresses
from minicloud.client.routing.calls import Call
from minicloud.client.routing.hedging import HedgedRequest
from minicloud.client.routing.redirects import Redirects
from minicloud.client.routing.sender import AttemptSender
from minicloud.client.routing.server_order import ServerOrder
from minicloud.client.transports.interface import Outcome, Transport


@frozen
class PatientRetries:
    """Sends the retries that the module docstring describes."""

    _transport: Transport
    _order: ServerOrder
    _addresses: Addresses
    _sender: AttemptSender
    _redirects: Redirects

    def applies_to(self, server: str, request: ClientRequest, call: Call) -> bool:
        """Return whether ``request``, which is the call's own or its ping, needs such a retry."""
        if self._order.has_others(server) or len(self._addresses.of(server)) > 1:
            return False
        # If a write has clearly failed so far, keep it that way. With concurrent attempts, the
        # refusal of one would not prove that the write has failed.
        if request.may_change and call.unknown is None:
            return False
        # A wait for a lock is short and is repeated anyway, so it needs no second connection.
        return request.is_harmless_twice and not request.queues

    async def send(self, server: str, request: ClientRequest, deadline: float) -> Outcome:
        """Return the outcome of the retry, or the response to a repetition if that comes first."""

        async def attempt(server: str) -> Outcome:
            return await self._redirects.follow(server, request, deadline, hedged.is_over, read_timeout_s=inf)

        hedged: HedgedRequest = HedgedRequest(self._transport, attempt)
        first_wait_s = self._sender.read_timeout_s(server, request, deadline - self._transport.now())
        return await hedged.repeat(server, first_wait_s, deadline)
