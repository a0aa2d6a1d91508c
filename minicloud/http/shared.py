"""The state that all connections of a server share: the application, reactor turns, memory for bodies, and request counts."""

from __future__ import annotations

import itertools
import re
from collections.abc import Callable
from typing import Any, Protocol

from twisted.logger import Logger
from twisted.python.failure import Failure

from minicloud.http import limits
from minicloud.http.messages import Headers, Problem, Request, Response, Result, internal_error, overloaded
from minicloud.http.turns import Turns

OTHER_METHOD = "other"
"""Metrics label for all unknown methods, so that clients cannot create new time series."""
_METHOD_LABELS = {
    method.encode("ascii"): method for method in ("GET", "HEAD", "PUT", "DELETE", "POST", "PATCH", "OPTIONS")
}
_NOT_VISIBLE = re.compile(rb"[^!-~]+")
_COUNTED_TOGETHER = 1000
"""Batch size for reporting requests to the metrics. Reporting each request separately would take longer than parsing it."""

RequestsFinished = Callable[[str, str, int, list[float]], None]
"""A callback ``(method, route, status, seconds)`` for a batch of finished requests. ``seconds`` lists each request's time from
the arrival of its head to its response."""


def ignore_requests(method: str, route: str, status: int, seconds: list[float]) -> None:
    """Do nothing."""


class Application(Protocol):
    """The application behind a server."""

    request_type: Any
    """The server creates requests of this class, and passes them to ``begin`` and ``respond``."""

    def begin(self, request: Any) -> Response | None:
        """Check the header of a request.

        Raises Problem to reject the request. Returns a response if the body is not needed, else None.
        """

    def respond(self, request: Any) -> Result:
        """Execute the request. If the client disconnects, the server cancels a GET, a HEAD, or a request with a streamed body."""

    def identity_lines(self) -> bytes:
        """Return the header lines that identify the node."""

    def explain(self, error: BaseException) -> Problem | None:
        """Return the problem for an exception, or None if the exception is unexpected."""


class SharedState:
    """The part of a server that its connections use. ``Server`` implements the methods that raise NotImplementedError here."""

    _log = Logger()

    def __init__(
        self, application: Application, reactor: Any, request_id_prefix: str, on_requests: RequestsFinished
    ) -> None:
        self.application = application
        self.now: Callable[[], float] = reactor.seconds
        self.turns = Turns(reactor)
        self.common_lines = b""
        """Header lines of every response."""
        self.is_stopping = False
        self.handshakes: dict[Any, None] = {}
        """Connections with a TLS handshake in progress, oldest first."""
        self.body_bytes = 0
        """Size of all request bodies in memory."""
        self.max_body_bytes = limits.MAX_ALL_BODIES_BYTES
        self._on_requests = on_requests
        self._id_prefix = request_id_prefix.encode("ascii")
        self._ids = itertools.count(1)
        self._finished: dict[tuple[str, str, int], list[float]] = {}

    def forget(self, connection: Any) -> None:
        """Forget a closed connection."""
        raise NotImplementedError

    def admit_member(self, connection: Any) -> bool:
        """Let a member use a reserved connection; return False if members already use MEMBER_CONNECTIONS of them."""
        raise NotImplementedError

    def begin_handshake(self, connection: Any) -> limits.Phase:
        """Record a new TLS handshake, and return ``Phase.HANDSHAKE``."""
        raise NotImplementedError

    def count_unsent(self, waiting_bytes: int) -> None:
        """Add to the total of waiting output. The amount is negative for bytes sent or discarded."""
        raise NotImplementedError

    def request_id(self, headers: Headers) -> bytes:
        """Return the client's sanitized ``X-Request-ID``, or generate an id if there is none."""
        if b"x-request-id" in headers:
            sent = _NOT_VISIBLE.sub(b"", headers[b"x-request-id"])[: limits.MAX_REQUEST_ID_BYTES]
            if sent:
                return sent
        return b"%b-%x" % (self._id_prefix, next(self._ids))

    def check_room(self, request: Request, more_bytes: int) -> None:
        """Raise Problem if ``more_bytes`` would exceed the limit for this body, or for all bodies together."""
        if request.body_bytes + more_bytes > request.max_body_bytes:
            raise request.too_large()
        share = 1 if request.body_bytes + more_bytes <= limits.SMALL_BODY_BYTES else limits.LARGE_BODIES_SHARE
        if self.body_bytes + more_bytes > share * self.max_body_bytes:
            raise overloaded("Too many request bodies are in memory at the moment.")

    def keep_body(self, request: Request, piece: bytes) -> None:
        """Add a piece to the body of a request. Raises Problem if that exceeds a limit."""
        self.check_room(request, len(piece))
        self.body_bytes += len(piece)
        request.add_to_body(piece)

    def release_body(self, request: Request) -> None:
        """Subtract a request's body from ``body_bytes``."""
        self.body_bytes -= request.body_bytes
        request.body_bytes = 0

    def error_response(self, failure: Failure, request: Request) -> Response:
        """Return the response to a request that failed. Unexpected errors are logged."""
        assert failure.value is not None
        problem = self.application.explain(failure.value)
        if problem is None:
            self._log.failure(
                "Request {request_id} on {route} failed",
                failure=failure,
                request_id=_text(request.request_id),
                route=request.route,
            )
            problem = internal_error()
        return request.failed(problem)

    def log_unsent(self, failure: Failure, request: Request) -> None:
        """Log that a response could not be sent, which is a bug."""
        self._log.failure(
            "Could not respond to request {request_id} on {route}",
            failure=failure,
            request_id=_text(request.request_id),
            route=request.route,
        )

    def count(self, request: Request, status: int, seconds: float) -> None:
        """Buffer a finished request for the metrics."""
        kind = (_METHOD_LABELS.get(request.method, OTHER_METHOD), request.route, status)
        finished = self._finished.get(kind)
        if finished is None:
            finished = self._finished[kind] = []
        finished.append(seconds)
        if len(finished) >= _COUNTED_TOGETHER:
            self.report_requests()

    def report_requests(self) -> None:
        """Report the buffered requests. Call this before reading the metrics."""
        finished, self._finished = self._finished, {}
        for (method, route, status), seconds in finished.items():
            self._on_requests(method, route, status, seconds)


def _text(request_id: bytes) -> str:
    return request_id.decode("ascii")
