"""Sends requests with httpx: those of a ``Client`` or an ``AsyncClient`` that was given a ``transport``."""

from __future__ import annotations

import asyncio
import contextlib
import os
from collections.abc import AsyncIterator, Sequence
from math import inf
from typing import Any

import httpx
from attrs import define, field

from minicloud.client.asyncio_transport import LoopTransport
from minicloud.client.base_transport import (
    OWN_CONNECTION,
    ThreadTransport,
    check_progress,
    failed_attempt,
    shut_down,
)
from minicloud.client.errors import ClientClosed, FailedAttempt
from minicloud.client.messages import INFLATED
from minicloud.client.requests import STREAM_SILENCE_S, ClientRequest, Upload
from minicloud.client.transport import Interruptible, NodeResponse
from minicloud.clock import monotonic
from minicloud.limits import CONNECT_TIMEOUT_S

_NOT_SENT = (httpx.ConnectError, httpx.ConnectTimeout, httpx.PoolTimeout, httpx.UnsupportedProtocol, httpx.InvalidURL)
"""Errors that guarantee that the request was not sent."""

_FAILURES = (httpx.HTTPError, httpx.InvalidURL)


@define(eq=False)
class _HttpxResponse:
    """A response whose body is being read, or is complete."""

    server: str
    _response: httpx.Response
    _until: float
    """Deadline for reading the whole body."""
    _pieces: list[bytes] = field(factory=list)
    _size_bytes: int = 0

    @property
    def status(self) -> int:
        return self._response.status_code

    @property
    def body(self) -> bytes:
        return b"".join(self._pieces)

    def header(self, name: str) -> str:
        value = str(self._response.headers.get(name, ""))
        is_undone = name == "Content-Encoding" and value.lower().encode() in INFLATED
        return "" if is_undone else value

    def add(self, piece: bytes) -> FailedAttempt | None:
        """Add a piece of the body. Return a FailedAttempt if the body is too long or too late."""
        self._pieces.append(piece)
        self._size_bytes += len(piece)
        return check_progress(self.server, self._size_bytes, self._until)


class _HttpxStream(_HttpxResponse):
    """A response that is read piece by piece."""

    def __init__(self, server: str, response: httpx.Response, open_streams: set[Interruptible]) -> None:
        super().__init__(server, response, 0.0)
        self.is_complete = False
        self._open_streams = open_streams
        self._process = os.getpid()
        # Give the body its own read timeout. This works because httpx looks up the timeout again before it reads the body.
        response.request.extensions["timeout"]["read"] = STREAM_SILENCE_S

    def interrupt(self) -> None:
        network = self._response.extensions.get("network_stream")
        if network is None or self._process != os.getpid():  # After a fork, the parent still reads the stream.
            return
        shut_down(network.get_extra_info("socket"))


class _BlockingStream(_HttpxStream):
    def __init__(self, server: str, response: httpx.Response, open_streams: set[Interruptible]) -> None:
        super().__init__(server, response, open_streams)
        self._unread = response.iter_bytes()

    async def read(self) -> bytes:
        with contextlib.suppress(httpx.HTTPError):
            for piece in self._unread:
                return piece
            self.is_complete = True
        return b""

    async def close(self) -> None:
        self._open_streams.discard(self)
        self._response.close()


class _AsyncStream(_HttpxStream):
    def __init__(self, server: str, response: httpx.Response, open_streams: set[Interruptible]) -> None:
        super().__init__(server, response, open_streams)
        self._unread = response.aiter_bytes()

    async def read(self) -> bytes:
        with contextlib.suppress(httpx.HTTPError):
            async for piece in self._unread:
                return piece
            self.is_complete = True
        return b""

    async def close(self) -> None:
        self._open_streams.discard(self)
        await self._response.aclose()


@define
class _Deadline:
    """The time after which a request must not be sent."""

    until: float

    def check(self, event: str, _info: object) -> None:
        """Raise ConnectTimeout if a request is about to be sent too late. httpx calls this at each step of a request.

        If the process is paused while it connects, httpx still sends the request afterwards, however late. A retried write could then
        arrive after the nodes have forgotten its Idempotency-Key, and be applied twice.
        """
        if event == "http11.send_request_headers.started" and monotonic() > self.until:
            raise httpx.ConnectTimeout("")

    async def check_async(self, event: str, info: object) -> None:
        self.check(event, info)


class BlockingTransport(ThreadTransport):
    """Sends the requests of a ``Client`` through the user's transport for httpx."""

    def __init__(self, transport: httpx.BaseTransport) -> None:
        super().__init__()
        self._http = httpx.Client(transport=transport, **CLIENT_OPTIONS)

    def close(self) -> None:
        """Close the connections."""
        self._http.close()
        self.interrupt_streams()

    async def send(
        self,
        server: str,
        request: ClientRequest,
        token: str,
        timeout_s: float,
        silence_s: float,
        addresses: Sequence[str] = (),
    ) -> NodeResponse | FailedAttempt:
        """Send a request once. See :class:`Transport`."""
        until = monotonic() + timeout_s
        try:
            built = _build(self._http, server, request, token, timeout_s, silence_s)
            built.extensions["trace"] = _Deadline(until).check
            response = self._http.send(built, stream=True)
            if request.streams and response.status_code == 200:
                return self._opened(_BlockingStream(server, response, self._open_streams))
            read = _HttpxResponse(server, response, until)
            with contextlib.closing(response):
                for piece in response.iter_bytes():
                    if failed := read.add(piece):
                        return failed
            return read
        except _FAILURES as error:
            return _failed(server, error, silence_s)


class AsyncTransport(LoopTransport):
    """Sends the requests of an ``AsyncClient`` through the user's transport for httpx."""

    def __init__(self, transport: httpx.AsyncBaseTransport) -> None:
        super().__init__()
        self._http = httpx.AsyncClient(transport=transport, **CLIENT_OPTIONS)
        self._abandoned: set[asyncio.Task[Any]] = set()
        """Requests whose caller was cancelled."""

    async def aclose(self) -> None:
        """Close the connections."""
        await self._http.aclose()
        self.interrupt_streams()

    async def send(
        self,
        server: str,
        request: ClientRequest,
        token: str,
        timeout_s: float,
        silence_s: float,
        addresses: Sequence[str] = (),
    ) -> NodeResponse | FailedAttempt:
        """Send a request once. See :class:`Transport`."""
        deadline = _Deadline(monotonic() + timeout_s)
        exchange = self._exchange(server, request, token, timeout_s, silence_s, deadline)
        if request.stays_open:
            return await exchange
        # If httpcore is cancelled at the wrong moment, the connection stays in its pool, unusable. So the request runs to its end.
        task = asyncio.create_task(exchange)
        try:
            return await asyncio.shield(task)
        except asyncio.CancelledError:
            deadline.until = -inf
            self._abandoned.add(task)
            task.add_done_callback(self._forget)
            raise

    def _forget(self, task: asyncio.Task[Any]) -> None:
        self._abandoned.discard(task)
        if not task.cancelled():
            task.exception()  # Otherwise, asyncio logs it.

    async def _exchange(
        self, server: str, request: ClientRequest, token: str, timeout_s: float, silence_s: float, deadline: _Deadline
    ) -> NodeResponse | FailedAttempt:
        until = deadline.until
        try:
            built = _build(self._http, server, request, token, timeout_s, silence_s)
            built.extensions["trace"] = deadline.check_async
            response = await self._http.send(built, stream=True)
            if request.streams and response.status_code == 200:
                return self._opened(_AsyncStream(server, response, self._open_streams))
            read = _HttpxResponse(server, response, until)
            async with contextlib.aclosing(response):
                async for piece in response.aiter_bytes():
                    if failed := read.add(piece):
                        return failed
            return read
        except _FAILURES as error:
            return _failed(server, error, silence_s)


CLIENT_OPTIONS: dict[str, Any] = {
    "trust_env": False,
    "follow_redirects": False,
    "headers": {"Accept-Encoding": "identity"},
}
"""Arguments for httpx's clients: no proxies, no redirects, no compression."""


def _build(
    http: httpx.Client | httpx.AsyncClient,
    server: str,
    request: ClientRequest,
    token: str,
    timeout_s: float,
    silence_s: float,
) -> httpx.Request:
    if http.is_closed:
        raise ClientClosed
    content: Any = request.body
    if request.upload is not None:
        content = iter(request.upload) if isinstance(http, httpx.Client) else _pieces(request.upload)
    return http.build_request(
        request.method,
        server + request.target,
        headers=[*request.all_headers(token), *[OWN_CONNECTION] * request.stays_open],
        content=content,
        timeout=httpx.Timeout(silence_s, connect=min(CONNECT_TIMEOUT_S, silence_s), pool=timeout_s),
    )


async def _pieces(upload: Upload) -> AsyncIterator[bytes]:
    for piece in upload:
        yield piece


def _failed(server: str, error: Exception, silence_s: float) -> FailedAttempt:
    """Convert an httpx error to a FailedAttempt."""
    timed_out = isinstance(error, httpx.TimeoutException)
    return failed_attempt(server, error, silence_s, reached=not isinstance(error, _NOT_SENT), timed_out=timed_out)
