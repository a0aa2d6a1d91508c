"""Waits for a key to change, by sending a series of short long-poll requests.

The client cannot tell a hung node from a node that is waiting for a change, because neither sends
anything. With a single long request, it would not notice a hung node until the whole wait was over.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable

from attrs import evolve

from minicloud.client.requests import ClientRequest, query
from minicloud.client.transports.interface import NodeResponse
from minicloud.common.durations import format_ttl

# The first request only finds a live node, and learns the key's revision. Later requests pass that
# revision, so no change is missed between two requests.
FIRST_POLL_S = 0.1

POLL_S = 5.0  # How long each further request waits. Requests for a lock use the same limit.

_SHORTEST_S = 0.001  # Nodes measure waits in milliseconds.


async def wait_for_change(
    send: Callable[[ClientRequest, float], Awaitable[NodeResponse]],
    now: Callable[[], float],
    read: ClientRequest,
    *,
    wait_s: float,
    after: int | None,
) -> NodeResponse:
    """Send ``read`` until its key changes after the revision ``after``.

    If it does not change within ``wait_s``, the response is a 304. ``send`` is called with the
    request, and with the number of seconds to add to the usual timeout.
    """
    until = now() + wait_s
    left_s = wait_s
    poll_s = min(FIRST_POLL_S, left_s)
    while True:
        parameters = {"wait": format_ttl(poll_s), "after": None if after is None else str(after)}
        request = evolve(read.with_query(query(parameters)[1:]), delay_s=poll_s)
        response = await send(request, left_s)
        left_s = min(left_s - poll_s, until - now())
        if response.status != 304 or left_s < _SHORTEST_S:
            return response
        after = _unchanged_at(response, after)
        poll_s = min(POLL_S, left_s)


def _unchanged_at(response: NodeResponse, otherwise: int | None) -> int | None:
    """Return the key's revision from a 304, or the store's revision if the key does not exist."""
    text = response.header("ETag").removeprefix("W/").strip('"') or response.header("Minicloud-Revision")
    return int(text) if text.isascii() and text.isdigit() else otherwise
