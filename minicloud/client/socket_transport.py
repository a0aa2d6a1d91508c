"""Sends the requests of ``Client`` on blocking sockets, and parses the responses with httptools.

With httpx, a request would cost the client more processor time than it costs the cluster.
"""

from __future__ import annotations

import contextlib
import os
import socket
import ssl
from collections import deque
from collections.abc import Iterable
from urllib.parse import urlsplit

from httptools import HttpParserError, HttpParserUpgrade, HttpResponseParser

from minicloud.client.base_transport import (
    DISCARD_UNSENT,
    OWN_CONNECTION,
    ThreadTransport,
    check_progress,
    failed_attempt,
    shut_down,
    tls_context,
)
from minicloud.client.errors import ClientClosed, FailedAttempt
from minicloud.client.requests import PIECE_BYTES, STREAM_SILENCE_S, ClientRequest
from minicloud.client.transport import Interruptible, NodeResponse
from minicloud.clock import monotonic
from minicloud.limits import CONNECT_TIMEOUT_S, IDLE_CONNECTION_S

MAX_HEAD_BYTES = 100 * 1024
"""How much a server may send before the end of the headers. Those of a node have less than a kilobyte."""


class _Connection:
    """A connection to a server. Raises OSError if there is none."""

    def __init__(self, server: str, context: ssl.SSLContext, timeout_s: float) -> None:
        parts = urlsplit(server)
        self.socket = socket.create_connection((parts.hostname, parts.port or 0), timeout_s)
        self.process = os.getpid()
        self.idle_since = 0.0
        try:
            self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            self.socket.setsockopt(*DISCARD_UNSENT)
            if parts.scheme == "https":
                context.set_alpn_protocols(["http/1.1"])  # The user's context may offer HTTP/2.
                self.socket = context.wrap_socket(self.socket, server_hostname=parts.hostname)
        except BaseException:
            self.socket.close()
            raise

    def is_reusable(self) -> bool:
        """Return whether this idle connection can take another request.

        Many web servers fork their workers. If two processes used one connection, each could get the responses to the other's requests.
        """
        if self.process != os.getpid():
            return False
        try:
            self.socket.setblocking(False)
            self.socket.recv(1)
        except OSError as error:
            return isinstance(error, (BlockingIOError, ssl.SSLWantReadError))
        return False  # The server has closed it, or is about to.

    def send(self, data: bytes) -> bool:
        """Return whether all was sent. If not, there may still be a response: a server can reject a request before its end."""
        try:
            for start in range(0, len(data), PIECE_BYTES):
                self.socket.sendall(data[start : start + PIECE_BYTES])
        except TimeoutError:
            raise
        except OSError:
            return False
        return True


class _Response:
    """A response that is being received, or is complete. The parser calls the methods ``on_…``."""

    def __init__(self, server: str, method: str) -> None:
        self.server = server
        self.status = 0
        """0 until all headers have arrived."""
        self.pieces: list[bytes] = []
        self.body_bytes = 0
        self.is_complete = False
        self.keeps_connection = False
        self._has_body = method != "HEAD"
        self._headers: dict[bytes, bytes] = {}
        self._head_bytes = 0
        self._parser = HttpResponseParser(self)

    @property
    def body(self) -> bytes:
        return b"".join(self.pieces)

    def header(self, name: str) -> str:
        return self._headers.get(name.lower().encode(), b"").decode("latin-1")

    def receive(self, connection: _Connection) -> None:
        """Wait for more of the response. Raises OSError."""
        data = connection.socket.recv(PIECE_BYTES)
        if not data:
            if not self.status or self._headers.keys() & {b"content-length", b"transfer-encoding"}:
                raise ConnectionError("the server has disconnected")
            self.is_complete = True
        try:
            self._parser.feed_data(data)
        except (HttpParserError, HttpParserUpgrade) as error:
            if not self.is_complete:
                raise ConnectionError(f"the server does not speak HTTP/1.1 ({error})") from None
            self.keeps_connection = False  # Something follows the response.
        if self.is_complete:
            del self._parser  # It refers to this response, whose body would be left to the garbage collector.
        elif not self.status:
            self._head_bytes += len(data)
            if self._head_bytes > MAX_HEAD_BYTES:
                raise ConnectionError(f"the headers are longer than {MAX_HEAD_BYTES} bytes")

    def on_message_begin(self) -> None:
        self._expect_more()
        self._headers = {}

    def on_header(self, name: bytes, value: bytes) -> None:
        if not self.status:  # Otherwise, it is a trailer.
            self._headers[name.lower()] = value.rstrip()

    def on_headers_complete(self) -> None:
        if (status := self._parser.get_status_code()) >= 200:  # Otherwise, the real response follows.
            self.status = status
            self.keeps_connection = self._parser.should_keep_alive()
            self.is_complete = not self._has_body

    def on_body(self, piece: bytes) -> None:
        self._expect_more()
        self.pieces.append(piece)
        self.body_bytes += len(piece)

    def on_message_complete(self) -> None:
        self.is_complete = self.status != 0

    def _expect_more(self) -> None:
        if self.is_complete:
            raise HttpParserError("the response has ended")


class _Stream:
    """A response that is read piece by piece."""

    body = b""

    def __init__(self, response: _Response, connection: _Connection, open_streams: set[Interruptible]) -> None:
        self.server = response.server
        self.status = response.status
        self.is_complete = False
        self._response = response
        self._connection = connection
        self._open_streams = open_streams
        connection.socket.settimeout(STREAM_SILENCE_S)

    def header(self, name: str) -> str:
        return self._response.header(name)

    async def read(self) -> bytes:
        response = self._response
        with contextlib.suppress(OSError):
            while not (response.pieces or response.is_complete):
                response.receive(self._connection)
        piece = response.body
        response.pieces.clear()
        self.is_complete = response.is_complete and not piece
        return piece

    def interrupt(self) -> None:
        if self._connection.process == os.getpid():  # After a fork, the parent still reads the stream.
            shut_down(self._connection.socket)

    async def close(self) -> None:
        self._open_streams.discard(self)
        self._connection.socket.close()


class SocketTransport(ThreadTransport):
    """Has a connection for each request that is in progress, so the renewal of a lock never waits for one.

    Threads share it without a lock, which a forked process could inherit while it is held.
    """

    def __init__(self, servers: Iterable[str], ssl_context: ssl.SSLContext | None) -> None:
        super().__init__()
        self._context = tls_context(servers, ssl_context)
        self._idle: dict[str, deque[_Connection]] = {}
        """By server, the oldest first."""

    def close(self) -> None:
        """Close the connections. One with a request in progress is closed after it."""
        self.interrupt_streams()
        for idle in self._idle.copy().values():
            with contextlib.suppress(IndexError):
                while True:
                    idle.pop().socket.close()

    async def send(
        self, server: str, request: ClientRequest, token: str, timeout_s: float, silence_s: float
    ) -> NodeResponse | FailedAttempt:
        """Send a request once. See :class:`Transport`."""
        if self._is_closed:
            raise ClientClosed
        until = monotonic() + timeout_s
        try:
            data = _encode(server, request, token)
            connection = None if request.stays_open else self._take(server)
            connection = connection or _Connection(server, self._context, min(CONNECT_TIMEOUT_S, silence_s))
        except (OSError, ValueError) as error:
            return failed_attempt(server, error, silence_s, reached=False, timed_out=isinstance(error, TimeoutError))
        is_passed_on = False
        try:
            # The process may have been paused meanwhile. A retried write that arrives after the nodes have forgotten its
            # Idempotency-Key would be applied twice.
            if monotonic() > until:
                return failed_attempt(server, TimeoutError(), silence_s, reached=False, timed_out=True)
            connection.socket.settimeout(silence_s)
            is_sent = connection.send(data) and all(map(connection.send, request.upload or ()))
            response = _Response(server, request.method)
            while not response.is_complete:
                response.receive(connection)
                if request.streams and response.status == 200:
                    is_passed_on = True
                    return self._opened(_Stream(response, connection, self._open_streams))
                if failed := check_progress(server, response.body_bytes, until):
                    return failed
            if is_sent and response.keeps_connection and not request.stays_open:
                is_passed_on = True
                self._keep(server, connection)
            return response
        except OSError as error:
            return failed_attempt(server, error, silence_s, reached=True, timed_out=isinstance(error, TimeoutError))
        finally:
            if not is_passed_on:
                connection.socket.close()

    def _take(self, server: str) -> _Connection | None:
        """Return the connection that was used last, if it is still usable."""
        if idle := self._idle.get(server):
            with contextlib.suppress(IndexError):  # There is none left.
                while monotonic() - idle[0].idle_since > IDLE_CONNECTION_S:
                    idle.popleft().socket.close()
                while not (connection := idle.pop()).is_reusable():
                    connection.socket.close()
                return connection
        return None

    def _keep(self, server: str, connection: _Connection) -> None:
        connection.idle_since = monotonic()
        self._idle.setdefault(server, deque()).append(connection)
        if self._is_closed:
            self.close()


def _encode(server: str, request: ClientRequest, token: str) -> bytes:
    """Return the bytes of a request. Raises ValueError if it has a character that could begin another header or request."""
    scheme, _, host = server.partition("://")
    body = request.body or b""
    lines = [
        f"{request.method} {request.target} HTTP/1.1",
        f"Host: {host.removesuffix(':443' if scheme == 'https' else ':80')}",
        "Accept: */*",
        "Accept-Encoding: identity",
        *(f"{name}: {value}" for name, value in [*request.all_headers(token), *[OWN_CONNECTION] * request.stays_open]),
    ]
    if body or request.method in ("PUT", "POST"):
        lines.append(f"Content-Length: {request.upload.size_bytes if request.upload else len(body)}")
    text = "".join(lines)
    if not (text.isascii() and text.isprintable()) or " " in request.target:
        raise ValueError("the request has a character that HTTP does not allow")
    return "\r\n".join([*lines, "", ""]).encode() + body
