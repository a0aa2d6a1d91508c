"""Keeps a hung node from holding up a write whose silence proves nothing.

Most requests simply leave a server that is silent. These cannot:

==================================  ===================  ======================================
a write that                        would otherwise      so the client pings
==================================  ===================  ======================================
cannot be repeated                  end as unknown       before it
has a large body                    wait for the upload  before it
gives the node time for many keys   wait all that time   before it, and while it is in progress
==================================  ===================  ======================================
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import TypeAlias

from minicloud.client.errors import FailedAttempt
from minicloud.client.requests import PIECE_BYTES, ClientRequest
from minicloud.client.routing.calls import SILENCE_S
from minicloud.client.transports.interface import NodeResponse, Signal, Transport

PING = ClientRequest("GET", "/raft/ping", waits=True)
"""Succeeds if the node and its leader are alive. Before 0.6, a 404 proves at least the former."""

_Outcome: TypeAlias = NodeResponse | FailedAttempt


def needs_ping(request: ClientRequest) -> bool:
    """Return whether a server must prove that it is alive before it gets the request."""
    is_slow = request.delay_s > SILENCE_S and not request.queues
    return request.writes and (is_slow or not request.can_repeat)


def needs_further_pings(request: ClientRequest) -> bool:
    """Return whether pings go on during such a request. An upload could delay them on a slow link."""
    return request.can_repeat and request.upload is None and len(request.body or b"") <= PIECE_BYTES


def has_failed(ping: _Outcome) -> bool:
    """Return whether a server has failed a ping. A proxy that passes on only some routes has not."""
    return isinstance(ping, FailedAttempt) and (ping.problem is None or ping.problem.status != 404)


def change_between(first: _Outcome, later: _Outcome) -> str:
    """Return what has happened between two pings that may have lost a request; empty if nothing has.

    A machine that loses its power closes no connection. So after its restart, the request is silent although the pings succeed.
    """
    if isinstance(first, FailedAttempt) or isinstance(later, FailedAttempt):
        return ""

    def differs(header: str) -> bool:
        values = {first.header(header), later.header(header)}
        return len(values - {""}) == 2

    if differs("Minicloud-Leader") or differs("Minicloud-Term"):
        return "a leader was elected before the response"
    if differs("Minicloud-Process") and not differs("Minicloud-Node"):  # A load balancer has several nodes.
        return "the node has restarted before the response"
    return ""


async def supervised(
    transport: Transport,
    send_and_follow: Callable[[Callable[[], bool]], Awaitable[_Outcome]],
    reason_to_leave: Callable[[], Awaitable[FailedAttempt | None]],
) -> _Outcome:
    """Return the outcome of a request, or the reason to leave it, which is asked for every SILENCE_S.

    A thread cannot be cancelled. So ``send_and_follow`` gets a function that tells whether it was
    left, and must then send nothing more. If it followed a late redirect, the nodes might have
    forgotten the Idempotency-Key, and would apply the write again.
    """
    was_left = False
    ended = Signal()
    outcomes: list[_Outcome | Exception] = []

    async def send() -> None:
        try:
            outcomes.append(await send_and_follow(lambda: was_left))
        except Exception as error:
            outcomes.append(error)
        ended.notify()

    cancel = transport.start(send())
    try:
        while not await transport.wait(ended, lambda: bool(outcomes), SILENCE_S):
            if (failed := await reason_to_leave()) and not outcomes:
                return failed
    finally:
        was_left = True
        cancel()
    if isinstance(outcomes[0], Exception):
        raise outcomes[0]
    return outcomes[0]
