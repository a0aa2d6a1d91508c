"""The client's interface to the network and the clock.

The clients' shared code consists of coroutines that call a :class:`Transport`. The transport of ``TwistedClient`` uses treq, and that of
``AsyncClient`` uses httpx and asyncio. The transport of ``Client`` uses plain sockets, and blocks the thread. Its coroutines therefore
never suspend, and :func:`run` needs no event loop.
"""

from __future__ import annotations

from collections.abc import Coroutine, Iterable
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
    """A response whose body is read piece by piece, without a deadline."""

    @property
    def is_complete(self) -> bool:
        """Whether the whole body has arrived."""

    async def read(self) -> bytes:
        """Return the next piece of the body; empty at its end. Also empty after a lost connection or a STREAM_SILENCE_S timeout."""

    async def close(self) -> None:
        """Close the connection."""


@runtime_checkable
class Interruptible(Protocol):
    """A BodyStream whose ``read`` can be ended from outside."""

    def interrupt(self) -> None:
        """Make ``read`` return as at the end of the body. Any thread may call this."""


class Transport(Protocol):
    """Network access and a clock."""

    def now(self) -> float:
        """Return a monotonic time in seconds."""

    async def pause(self, seconds: float) -> None:
        """Sleep."""

    async def together(self, work: Iterable[Coroutine[Any, Any, _Result]]) -> list[_Result]:
        """Run several coroutines concurrently, and return their results. If one fails, raise its error."""

    async def send(
        self, server: str, request: ClientRequest, token: str, timeout_s: float, silence_s: float
    ) -> NodeResponse | FailedAttempt:
        """Send a request once, without following redirects. Return the response or a FailedAttempt.

        ``server``: a base URL. ``token`` may be empty. ``timeout_s``: timeout for the complete response, in seconds. ``silence_s``:
        timeout for the headers, and for each piece of the body. With ``request.streams``, a successful response is a BodyStream.
        """


def run(coroutine: Coroutine[Any, Any, _Result]) -> _Result:
    """Run a coroutine that uses a blocking transport, and return its result. Such a coroutine never suspends."""
    try:
        coroutine.send(None)
    except StopIteration as done:
        result: _Result = done.value
        return result
    raise AssertionError("a blocking transport must not wait for an event loop")
