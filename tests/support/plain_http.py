"""A simple HTTP client. Unlike some client libraries, it never sends a request twice."""

from __future__ import annotations

import json
import socket
import ssl
from collections.abc import Iterable, Mapping
from typing import Any

from attrs import frozen

RESPONSE_TIMEOUT_S = 30.0
"""Longer than a node may take for a write (10 s), since the machine may be busy."""


class NotSent(Exception):
    """There was no connection, so nothing was sent."""


class NoResponse(Exception):
    """The request was sent, at least in part, but no complete response arrived."""


@frozen
class Response:
    """A response of a node."""

    status: int
    headers: dict[str, str]
    body: bytes

    @property
    def revision(self) -> int:
        """The revision of the key that was read or written."""
        return int(self.headers["etag"].strip('"'))

    def json(self) -> Any:
        """Return the JSON document in the body."""
        return json.loads(self.body)


@frozen
class Request:
    """A request. ``target``: path and query, encoded."""

    method: str
    target: str
    body: bytes = b""
    headers: tuple[tuple[str, str], ...] = ()

    def encoded(self, port: int) -> bytes:
        """Return the bytes to send."""
        lines = [f"{self.method} {self.target} HTTP/1.1", f"Host: 127.0.0.1:{port}"]
        lines += [f"{name}: {value}" for name, value in self.headers]
        if self.body or self.method in ("PUT", "POST"):
            lines.append(f"Content-Length: {len(self.body)}")
        return "\r\n".join([*lines, "", ""]).encode("ascii") + self.body


class Connection:
    """A connection to a node. Raises NotSent if it fails."""

    def __init__(
        self,
        port: int,
        timeout_s: float = RESPONSE_TIMEOUT_S,
        https: ssl.SSLContext | None = None,
        host: str = "127.0.0.1",
        source_host: str | None = None,
    ) -> None:
        source = None if source_host is None else (source_host, 0)
        self.port = port
        self.is_ending = False
        """Whether the last response announced that the node closes this connection."""
        try:
            self._socket = socket.create_connection((host, port), timeout=timeout_s, source_address=source)
            if https is not None:
                self._socket = https.wrap_socket(self._socket, server_hostname=host)
        except OSError as error:
            raise NotSent(f"port {port}: {error}") from None
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._file = self._socket.makefile("rb")

    def send(self, *requests: Request) -> None:
        """Send requests without waiting for responses. Raises NoResponse."""
        self.send_bytes(b"".join(request.encoded(self.port) for request in requests))

    def send_bytes(self, data: bytes) -> None:
        """Send a part of a request. Raises NoResponse."""
        try:
            self._socket.sendall(data)
        except OSError as error:
            raise NoResponse(f"port {self.port}: {error}") from None

    def begin_put(self, target: str, body: bytes) -> bytes:
        """Send a PUT except for its last byte, and return that byte. The node has already read the header."""
        whole = Request("PUT", target, body, (("Expect", "100-continue"),)).encoded(self.port)
        self.send_bytes(whole.removesuffix(body))
        assert self.receive().status == 100
        self.send_bytes(body[:-1])
        return body[-1:]

    def receive(self) -> Response:
        """Return the next response. Raises NoResponse."""
        try:
            return self._read_response()
        except (OSError, ValueError, IndexError) as error:
            raise NoResponse(f"port {self.port}: {error}") from None

    def ask(self, request: Request) -> Response:
        """Send a request and return the response. Raises NoResponse."""
        self.send(request)
        return self.receive()

    def ask_all(self, requests: Iterable[Request], at_once: int = 64) -> list[Response]:
        """Return the responses to many requests, which are sent in groups of ``at_once``."""
        responses: list[Response] = []
        waiting = list(requests)
        for first in range(0, len(waiting), at_once):
            group = waiting[first : first + at_once]
            self.send(*group)
            responses += [self.receive() for _ in group]
        return responses

    def close(self) -> None:
        """Close the connection. A second call does nothing."""
        self._file.close()
        self._socket.close()

    def _read_response(self) -> Response:
        status = int(self._line().split(" ", 2)[1])
        headers: dict[str, str] = {}
        while line := self._line():
            name, _, value = line.partition(":")
            headers[name.lower()] = value.strip()
        if headers.get("transfer-encoding") == "chunked":
            body = b"".join(iter(self._chunk, b""))
        else:
            body = self._read(0 if status in (100, 204, 304) else int(headers["content-length"]))
        self.is_ending = headers.get("connection", "").lower() == "close"
        return Response(status, headers, body)

    def _chunk(self) -> bytes:
        return self._read(int(self._line(), 16) + 2).removesuffix(b"\r\n")

    def _read(self, length: int) -> bytes:
        data = self._file.read(length)
        if len(data) < length:
            raise ValueError("the connection ended within a response")
        return data

    def _line(self) -> str:
        line = self._file.readline()
        if not line.endswith(b"\n"):
            raise ValueError("the connection ended without a response")
        return line.decode("latin-1").rstrip("\r\n")


def ask_once(
    port: int,
    method: str,
    target: str,
    body: bytes = b"",
    headers: Mapping[str, str] = {},
    *,
    host: str = "127.0.0.1",
    https: ssl.SSLContext | None = None,
) -> Response:
    """Send a request on a new connection. Raises NotSent or NoResponse."""
    own = {"Content-Type": "application/json"} if method == "POST" else {}
    connection = Connection(port, https=https, host=host)
    try:
        return connection.ask(Request(method, target, body, tuple((own | headers).items())))
    finally:
        connection.close()
