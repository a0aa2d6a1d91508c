"""A web server on a real port and in a thread, whose responses come from a function of the test."""

from __future__ import annotations

import ssl
from collections.abc import Callable
from contextlib import suppress
from email.message import Message
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread

from attrs import field, frozen

POLL_S = 0.01
"""How soon the server notices that it must stop."""

HANG_UP = b""
"""Closes the connection without a response."""


@frozen
class ReceivedRequest:
    """A request. ``target``: path and query, encoded."""

    method: str
    target: str
    headers: Message
    body: bytes


@frozen
class Reply:
    """A response. The server adds its ``Content-Length``."""

    status: int = 200
    body: bytes = b""
    headers: dict[str, str] = field(factory=dict)


class ThreadedServer(ThreadingHTTPServer):
    """Serves from its creation until ``stop``, or until the end of its ``with`` block.

    ``respond`` returns a ``Reply``, or bytes that are sent unchanged before the connection is closed.
    ``https``: serve only HTTPS, with this context.
    ``keep_alive``: leave the connection open after a ``Reply``.
    """

    def __init__(
        self,
        respond: Callable[[ReceivedRequest], Reply | bytes],
        *,
        port: int = 0,
        https: ssl.SSLContext | None = None,
        keep_alive: bool = False,
    ) -> None:
        super().__init__(("127.0.0.1", port), _RequestHandler)
        self.respond = respond
        self.keep_alive = keep_alive
        self.address = f"127.0.0.1:{self.server_port}"
        self.url = f"http://{self.address}" if https is None else f"https://{self.address}"
        if https is not None:
            self.socket = https.wrap_socket(self.socket, server_side=True)
        Thread(target=self.serve_forever, args=(POLL_S,), daemon=True).start()

    def stop(self) -> None:
        """Refuse new connections. A second call does nothing."""
        self.shutdown()
        self.server_close()

    def __exit__(self, *_: object) -> None:
        self.stop()


class _RequestHandler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    server: ThreadedServer

    def _serve(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"] or 0))
        response = self.server.respond(ReceivedRequest(self.command, self.path, self.headers, body))
        with suppress(OSError):  # The client has given up.
            if isinstance(response, Reply):
                self._send(response)
            else:
                self.close_connection = True
                self.wfile.write(response)

    do_GET = do_HEAD = do_PUT = do_POST = do_DELETE = _serve  # noqa: N815

    def _send(self, reply: Reply) -> None:
        self.send_response(reply.status)
        for name, value in reply.headers.items():
            self.send_header(name, value)
        self.send_header("Content-Length", str(len(reply.body)))
        if not self.server.keep_alive:
            self.send_header("Connection", "close")  # This also makes the base class close it.
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(reply.body)

    def log_message(self, *_: object) -> None:
        """Log nothing."""
