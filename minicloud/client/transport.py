"""What the client needs from outside: connections and time.

The clients share all other code, as coroutines that call a :class:`Transport`. Each client has its own transport: ``TwistedClient``
on treq, ``AsyncClient`` on httpx and asyncio. The transport of ``Client`` blocks the thread instead of waiting for an event loop, so
:func:`run` can complete its coroutines in one step.
"""

from __future__ import annotations

from collections.abc import Coroutine
from typing import Any, Protocol, TypeVar, runtime_checkable

from minicloud.client.errors import FailedAttempt
from minicloud.client.requests import ClientRequest

_Result = TypeVar("_Result")


class NodeResponse(Protocol):
    """A response, whatever its status."""

    @property
    def server(self) -> str:
        """Base URL of the server."""

    @property
    def status(self) -> int:
        """HTTP status."""

    @property
    def body(self) -> bytes:
        """The whole body; empty for a stream."""

    def header(self, name: str) -> str:
        """Return the value of a header; empty if it is missing."""


@runtime_checkable
class BodyStream(NodeResponse, Protocol):
    """A response whose body is read piece by piece, for as long as it takes."""

    @property
    def is_complete(self) -> bool:
        """Whether the whole body has arrived."""

    async def read(self) -> bytes:
        """Return the next piece of the body. Empty if the body has ended, the connection is lost, or STREAM_SILENCE_S pass without data."""

    async def close(self) -> None:
        """Close the connection."""


class Transport(Protocol):
    """Connections to servers, and time."""

    def now(self) -> float:
        """Return a monotonic time in seconds."""

    async def pause(self, seconds: float) -> None:
        """Return after this time."""

    async def send(
        self, server: str, request: ClientRequest, token: str, timeout_s: float, silence_s: float
    ) -> NodeResponse | FailedAttempt:
        """Send a request once, without following redirects, and return the response, or the reason why there is none.

        ``server``: a base URL. ``token``: may be empty. ``timeout_s``: timeout for the complete response, in seconds. ``silence_s``:
        timeout for its head, and then for each piece of its body. If the request ``streams``, a successful response is a BodyStream.
        """


def run(coroutine: Coroutine[Any, Any, _Result]) -> _Result:
    """Return the result of a coroutine that uses a blocking transport. It never suspends, so one step completes it."""
    try:
        coroutine.send(None)
    except StopIteration as done:
        result: _Result = done.value
        return result
    raise AssertionError("a blocking transport must not wait for an event loop")
