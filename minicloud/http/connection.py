"""The connection of one client. Its requests are served in order, one at a time."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Any, cast

from twisted.internet.defer import CancelledError, Deferred
from twisted.internet.interfaces import IHalfCloseableProtocol, IHandshakeListener, ISSLTransport, ITCPTransport
from twisted.internet.protocol import Protocol, connectionDone
from twisted.python.failure import Failure
from zope.interface import implementer

from minicloud.http import limits
from minicloud.http.limits import ENDED, IGNORING, READING, TIMEOUTS_S, Phase
from minicloud.http.messages import (
    CLIENT_GONE,
    LazyResponse,
    Pending,
    Postponed,
    Request,
    Response,
    Result,
    StreamedResponse,
    no_room,
    request_timeout,
)
from minicloud.http.output import Output, Stream
from minicloud.http.problems import Code, Problem
from minicloud.http.reader import Reader

if TYPE_CHECKING:
    from minicloud.http.server import Server

_IDLE, _HEAD, _BODY, _RESPONDING = Phase.IDLE, Phase.HEAD, Phase.BODY, Phase.RESPONDING
_STREAMING = Phase.STREAMING
_OUTCOMES = (Response, Failure)


@implementer(IHalfCloseableProtocol, IHandshakeListener)
class Connection(Protocol):
    """An HTTP/1.1 connection.

    At its connection limit, the server still accepts a few reserved connections. A client may send one vital request on such a
    connection, for example a health check. A cluster member may send any number of requests, of any kind, on up to
    ``limits.MEMBER_CONNECTIONS`` of these connections. That limit is shared by all members.

    Connections are numbered from 1 in the order they are accepted.
    """

    def __init__(self, server: Server, network: str, is_reserved: bool, number: int) -> None:
        # No class-level defaults: Python 3.11 is slower to read an instance attribute that shadows a class attribute.
        self._server, self.network, self.is_reserved, self.number = server, network, is_reserved, number
        self.output: Output
        self.phase = _IDLE
        self.since = 0.0
        """When the current timeout started. Most phase changes restart it. So does progress on queued output or on a streamed body."""
        self.served = 0
        """Number of responses sent."""
        self.stream: Stream | None = None
        self.is_refused = False
        """Whether this connection will be closed at once, because the server is full."""
        self._reader = Reader()
        self._request: Request | None = None
        self._streamed_request: Request | None = None
        self._keeps_alive = True
        self._is_lost = False
        self.is_half_closed = False
        """Whether the client sends no more. It may still wait for its responses (RFC 9112, section 9.6), or it may be gone."""
        self._is_shed = False
        self._was_of_member = False
        """Whether the last finished request came from a cluster member."""
        self._is_reading_paused = False
        """Whether reading is paused, because the client has sent too much while its request is in progress."""
        self._is_body_paused = False
        """Whether the application has paused a streamed body."""
        self._is_serving = False
        """Whether ``serve`` is running."""
        self._has_built = False
        """Whether a LazyResponse was built for this client in this turn."""
        self._early_response: Response | None = None
        """The response to a request that was rejected or redirected before its body was complete."""
        self._pending: Pending | None = None
        """Placeholder for the response that the application is still working on."""
        self._drained_bytes = 0
        """Bytes received and discarded."""

    def connectionMade(self) -> None:
        """Wait for a handshake or a request."""
        transport = cast(Any, self.transport)
        if ITCPTransport.providedBy(transport):
            transport.setTcpNoDelay(True)
        self.output = Output(transport, self._output_changed, self._on_room)
        self._enter(self._server.begin_handshake(self) if ISSLTransport.providedBy(transport) else _IDLE)
        if self._server.is_stopping:
            self.reject(Code.OVERLOADED("This server is stopping; ask another."))
        elif self.is_refused:
            self.shed()

    def handshakeCompleted(self) -> None:
        """Wait for a request."""
        self._server.handshakes.pop(self, None)
        self._enter(_IDLE)

    def _enter(self, phase: Phase) -> None:
        self.phase = phase
        self.since = self._server.now()

    # Requests

    def dataReceived(self, data: bytes) -> None:
        """Receive bytes from the client."""
        if self.phase is not _IDLE and self.phase in IGNORING:
            self._drained_bytes += len(data)
            if self._drained_bytes > limits.DRAIN_LIMIT_BYTES:
                self.abort()
            return
        self._reader.add(data)
        if self.phase is not _RESPONDING:
            self._server.turns.run(self.serve)
        else:
            self._weigh()
        if (
            self._reader.unread_bytes > limits.MAX_UNREAD_BYTES
            and self.phase not in IGNORING
            and not self._is_reading_paused
        ):
            self._is_reading_paused = True
            cast(Any, self.transport).pauseProducing()
            if self.phase is not _BODY:
                self._server.may_be_gone(self)  # we would not see it close

    def serve(self) -> None:
        """Serve buffered requests until this turn's time budget is spent or the output is blocked."""
        if self._is_serving or self._is_lost:
            return
        self._is_serving, reader, is_first, is_postponed = True, self._reader, True, False
        while reader.unread_bytes and not (self.output.is_blocked or self._is_body_paused):
            if self._has_built or not (is_first or self._server.turns.has_time()):
                self._has_built = False
                self._server.turns.do_next_turn(self.serve)
                is_postponed = True
                break
            is_first = False
            try:
                if not self._read_piece():
                    break
            except Problem as problem:
                self.reject(problem)
        self._is_serving = False
        if self._early_response is not None and self.phase is _BODY:
            self.send(self._early_response)  # the rest of the body will be discarded
        if self._is_reading_paused and reader.unread_bytes <= limits.MAX_UNREAD_BYTES:
            self._is_reading_paused = False
            cast(Any, self.transport).resumeProducing()
        if self.is_half_closed and not is_postponed:
            self._close_if_done()
        if reader.unread_bytes:
            self._weigh()

    def _weigh(self) -> None:
        """Count a request that waits or streams as heavy, if much has arrived behind it."""
        if (
            self._reader.unread_bytes > limits.LIGHT_BYTES
            and self._reader.is_complete
            and (request := self.lasting_request)
        ):
            try:
                self._server.heavy.take(request)
            except Problem as problem:
                self.interrupt(problem)

    def _read_piece(self) -> bool:
        """Read one head or one piece of a body, and return whether there may be more to read. Raises Problem."""
        phase, reader = self.phase, self._reader
        if phase is _IDLE or phase is _HEAD:
            if reader.read_head():
                self._begin_request()
                return True
            if phase is _IDLE:
                self._enter(_HEAD)
        elif phase is _BODY or phase is Phase.DRAINING:
            before = reader.unread_bytes
            self._receive_body(reader.read_body())
            return reader.unread_bytes < before
        return False

    def _begin_request(self) -> None:
        """Begin a request whose head has arrived: reject it, respond to it, or wait for its body."""
        reader, server = self._reader, self._server
        application, headers = server.application, reader.headers
        request = self._request = application.request_type(reader.method, reader.target, headers, reader.is_http_1_0)
        request.request_id = server.request_id(headers)
        request.started_at = server.now()
        request.resume, request.network = self._run, self.network
        self._keeps_alive = reader.keeps_alive and not self.is_reserved
        self._check_request(request)

    def _check_request(self, request: Request) -> None:
        reader, server = self._reader, self._server
        try:
            if reader.is_heavy:
                server.heavy.take(request)
            self._early_response = server.application.begin(request)
            if self.is_reserved:
                self._check_reserved(request)
            if not reader.is_complete and not request.streams_body:
                self._expect_body(request)
        except Postponed as postponed:
            self.phase = _RESPONDING
            self._pending = postponed.until
            postponed.until.addCallbacks(partial(self._check_again, request), self._finish)
            return
        except Exception:
            self._early_response = server.error_response(Failure(), request)
        if reader.is_complete:
            self._respond(request)
        else:
            self._begin_body(request)

    def _check_again(self, request: Request, _: None) -> None:
        self._pending = None
        self._check_request(request)
        self._server.turns.run(self.serve)

    def _expect_body(self, request: Request) -> None:
        """Read the body now if it arrived with the head, as most do. Raises Problem if the body exceeds a size limit."""
        size = self._reader.missing_bytes or 0
        if 0 < size <= self._reader.unread_bytes and self._early_response is None:
            self._server.keep_body(request, self._reader.read_body())
        else:
            self._server.check_room(request, size)

    def _check_reserved(self, request: Request) -> None:
        """Raise Problem if the request may not use a reserved connection."""
        server = self._server
        if (request.is_from_member and server.admit_member(self)) or (not request.is_vital and server.displace(self)):
            self._keeps_alive = self._reader.keeps_alive
        elif not request.is_vital:
            self._is_shed = True  # The reserve is small, so do not wait for the client to close.
            raise Code.OVERLOADED(
                "This node is at its connection limit. It serves only health checks, metrics, renewals, members and administration."
            )

    # Bodies

    def _begin_body(self, request: Request) -> None:
        self._enter(_BODY)
        early = self._early_response
        if b"100-continue" in request.headers.get(b"expect", b"").lower() and not request.is_http_1_0:
            if early is not None:  # the client waits for 100 Continue, and will not send its body without it
                self.send(early)
                self.close()
                return
            self.output.write(b"HTTP/1.1 100 Continue\r\n\r\n")
        if early is None and request.streams_body:
            request.pause_body = self._pause_body
            self._run(self._server.application.respond, request)

    def _receive_body(self, piece: bytes) -> None:
        request, reader = self._request, self._reader
        if self.phase is Phase.DRAINING or request is None:
            self._drained_bytes += len(piece)
            if reader.is_complete or self._drained_bytes > limits.DRAIN_LIMIT_BYTES:
                self.close()
            return
        if self._early_response is None and piece:
            self._receive_piece(request, piece)
        # The application may have responded when it got this piece. ``_request`` is then None.
        if reader.is_complete and self._request is request:
            if not request.streams_body or self._early_response is not None:
                self._respond(request)
            else:
                self.phase = _RESPONDING
                self._is_body_paused = False
                request.on_body(b"")

    def _receive_piece(self, request: Request, piece: bytes) -> None:
        if request.streams_body:
            self.since = self._server.now()
            request.on_body(piece)
            return
        try:
            self._server.keep_body(request, piece)
        except Problem as problem:
            self._early_response = request.failed(problem)

    def _pause_body(self, is_paused: bool) -> None:
        self._is_body_paused = is_paused and self.phase is _BODY
        if not is_paused:
            self._server.turns.do_next_turn(self.serve)

    # Responses

    def _respond(self, request: Request) -> None:
        self.phase = _RESPONDING
        if self._early_response is None:
            self._run(self._server.application.respond, request)
        else:
            self.send(self._early_response)

    def _run(self, step: Callable[..., Result], *args: Any) -> None:
        """Call a function of the application. Send the response that it returns, or wait for one."""
        request, pending = self._request, self._pending
        try:
            result = step(*args)
        except Exception:
            self._finish(Failure())  # storing the Failure in a variable would create a reference cycle
            return
        if isinstance(result, _OUTCOMES):
            self._finish(result)
        elif isinstance(result, Deferred):
            self._pending = result
            result.addBoth(self._finish)
        elif self._request is request and self._pending is pending:
            # Store the placeholder, unless ``step`` has already finished the request or stored a newer one.
            self._pending = result

    def _finish(self, outcome: Response | Failure) -> None:
        """Send the application's response, or its error."""
        request = self._request
        if request is None:
            return  # The request was rejected while its body was being read.
        try:
            if isinstance(outcome, Failure):
                is_cancelled = outcome.check(CancelledError)
                self.send(request.failed(no_room()) if is_cancelled else self._server.error_response(outcome, request))
            elif isinstance(outcome, LazyResponse) and request.method != b"HEAD":
                self._server.turns.do_costly(partial(self._build, outcome))
            else:
                self.send(outcome)
        except Exception:
            self._server.log_unsent(Failure(), request)
            self.abort()

    def _build(self, lazy: LazyResponse) -> None:
        if self._request is None:
            return  # The request was rejected while it waited for this turn.
        self._has_built, response = True, cast(Response, lazy)
        try:
            lazy.body = b"" if self._is_lost else lazy.build()
        except Exception:
            response = self._server.error_response(Failure(), self._request)
        self.send(response)

    def send(self, response: Response) -> None:
        """Send the response to the current request."""
        request, reader = self._request, self._reader
        assert request is not None
        self._pending = self._early_response = None
        if request.body_bytes:
            self._server.release_body(request)
        if self._is_lost:
            self._count(CLIENT_GONE)
            return
        if not reader.is_complete or self._server.is_stopping or request.is_last:
            self._keeps_alive = False
        response.identity_lines = response.identity_lines or self._server.application.identity_lines()
        if isinstance(response, StreamedResponse) and request.method != b"HEAD":
            self._begin_stream(request, response)
            return
        head, body = response.encode(request, self._server.common_lines, self._keeps_alive)
        if len(body) > limits.JOINED_BODY_BYTES:
            self.output.write(head)
            self.output.write(body)
        elif self._server.holding is None or reader.unread_bytes:  # a pipeline must see at once that the socket is full
            self.output.write(head + body)
        else:
            self.output.hold(head + body)
            self._server.holding.append(self.output)
        self._count(response.status)
        if self._keeps_alive:
            self.phase = _IDLE
        elif reader.is_complete:
            self.close()
        else:
            self.phase = Phase.DRAINING
            self._is_body_paused = False  # draining must go on even if the application paused the body
        if (reader.unread_bytes or self.is_half_closed) and not self._is_serving:
            self._server.turns.run(self.serve)

    def _count(self, status: int) -> None:
        """Record the finished request in the metrics."""
        request, now = self._request, self._server.now()
        assert request is not None
        self._server.count(request, status, now - request.started_at)
        self._request = None
        self.since = now
        self.served += 1
        self._was_of_member = request.is_from_member
        if request.on_end and self.stream is None:
            request.end()
        if self._reader.is_heavy:
            self._reader.headers, self._reader.target = {}, b""  # an idle connection must not keep them

    def _begin_stream(self, request: Request, response: StreamedResponse) -> None:
        """Send the head of a streamed response, and start the stream.

        The request is recorded in the metrics now, so that a long stream does not distort the latencies.
        """
        self.output.write(response.encode(request, self._server.common_lines, keeps_alive=False)[0])
        self.phase = Phase.STREAMING
        self._streamed_request = request
        self.stream = Stream(self.output, self._server.turns, self.close, self.abort, request)
        self.stream.filler = response.filler
        self._count(response.status)
        response.begin(self.stream)

    def reject(self, problem: Problem) -> None:
        """Respond with a problem, and close the connection."""
        self._keeps_alive = False
        result = self._pending
        if self.phase is not Phase.DRAINING:
            if self._request is None:
                self._request = Request(b"", b"", {}, False)
                self._request.request_id, self._request.started_at = self._server.request_id({}), self._server.now()
            self.send(self._request.failed(problem.amended(**self._request.progress)))
        if result is not None:
            result.cancel()  # the application is reading a body that will never be complete
        self.close()

    def interrupt(self, problem: Problem) -> None:
        """End the ``lasting_request`` now. A finite stream is aborted, so that the client sees that it is incomplete."""
        if self.stream is None:
            self.reject(problem)
        elif self.stream.has_end:
            self.abort()
        else:
            self.stream.end()

    # Closing

    def close(self) -> None:
        """Close the connection once all output has been sent."""
        if self.phase not in ENDED:
            phase = Phase.LINGERING if self._server.is_stopping else Phase.CLOSING
            is_endless = self.stream is not None and not self.stream.has_end
            self._enter(Phase.ENDING if is_endless else phase)
            self.output.close(lingers=self.phase is Phase.LINGERING)
            if self._is_shed or self.is_half_closed:
                self._disconnect()

    def readConnectionLost(self) -> None:
        """Serve the requests that have arrived, then close the connection."""
        self.is_half_closed = True
        if self.phase is Phase.HANDSHAKE or self.phase in ENDED:
            self._disconnect()
        elif self.stream is not None:
            self.stream.probe()
        else:
            self._server.may_be_gone(self)
            self._server.turns.run(self.serve)

    def writeConnectionLost(self) -> None:
        """Do nothing: the client closes its side next."""

    def _close_if_done(self) -> None:
        """Close a half-closed connection if it only waits for more from the client. Cancel a request that needs its client."""
        if self.phase in READING and not (self.output.is_blocked or self._is_body_paused):
            self.close()
        elif self._pending is not None and self._request is not None and self._request.needs_client:
            self.reject(
                Code.BAD_REQUEST("The client has closed its side of the connection. Keep it open while you wait.")
            )

    def _disconnect(self) -> None:
        """Close the TCP connection once all output is sent. Do not wait for the client's TLS close_notify."""
        getattr(self.transport, "transport", cast(Any, self.transport)).loseConnection()

    def abort(self) -> None:
        """Abort the connection now."""
        self.output.discard()
        if self.stream is not None:
            self.stream.lost()
        cast(Any, self.transport).abortConnection()

    def connectionLost(self, reason: Failure = connectionDone) -> None:
        """Cancel the current request. A write request is still executed if its whole body is already in memory."""
        self._is_lost = True
        self._server.forget(self)
        request = self._request
        if request is not None:
            self._server.release_body(request)
            request.is_abandoned = True
            if self._pending is None:  # otherwise, the application still holds the request
                request.end()
        self.output.discard()
        if self.stream is not None:
            self.stream.lost()
        needs_client = request is not None and (request.streams_body or request.needs_client)
        if self._pending is not None and (self._only_reads or needs_client or not self._reader.is_complete):
            self._pending.cancel()

    def _output_changed(self, waiting_bytes: int) -> None:
        self.since = self._server.now()
        self._server.count_unsent(waiting_bytes)

    def _on_room(self) -> None:
        """Resume work after all waiting output has been sent."""
        if self.stream is None:
            self._server.turns.run(self.serve)
        else:
            self.stream.on_room()

    # Called by the server

    def is_overdue(self, now: float) -> bool:
        """Return whether the deadline of this phase has passed."""
        if self.phase is _STREAMING and not self.output.is_blocked:
            return False  # quickly, because there may be thousands
        timeout_s = limits.STALL_TIMEOUT_S if self.output.is_blocked else TIMEOUTS_S[self.phase]
        return self.since + timeout_s <= now

    def probe(self, now: float) -> None:
        """Write to a half-closed connection that waits for the application. Only a write shows whether the client is gone."""
        if self.stream is not None:
            self.stream.probe()
        elif self.phase is _RESPONDING and self._request and self._request.started_at + limits.PROBE_AFTER_S <= now:
            self.output.probe()

    def expire(self) -> None:
        """Reject the request or close the connection, because a deadline has passed."""
        if self.phase is Phase.LINGERING and not self.output.is_blocked:
            self._disconnect()
        elif self.output.is_blocked or self.phase in (*ENDED, Phase.HANDSHAKE):
            self.abort()
        elif self.phase in (_HEAD, _BODY):
            self.reject(request_timeout())
        else:
            self.close()

    @property
    def can_be_shed(self) -> bool:
        """Whether this connection may be closed to make room.

        A client that has stopped reading its responses may always be disconnected. Any other connection stays open if it was recently
        active, has a buffered request, is executing a write request, or is streaming a response.
        """
        if self._is_shed:
            return False
        now = self._server.now()
        if self.output.is_blocked:  # so is that of every large download, now and then
            return self.since + limits.ACTIVE_S <= now
        has_waited = self._only_reads and self._request is not None and self._request.started_at + limits.WAITED_S < now
        is_active = self.served > 0 and self.since + limits.ACTIVE_S > now and not has_waited
        is_at_work = self.phase in (_RESPONDING, Phase.STREAMING) and not self._only_reads
        is_waiting = self.phase is _IDLE and self._reader.unread_bytes > 0
        return not (is_active or is_waiting or is_at_work)

    @property
    def only_waits(self) -> bool:
        """Whether the client waits for a read, or for its first request to begin."""
        return self._only_reads or (self.phase is _IDLE and not self.served)

    @property
    def client(self) -> bytes | str:
        """``Request.client`` of the newest request."""
        return self._reader.headers.get(b"authorization") or self.network

    @property
    def lasting_request(self) -> Request | None:
        """The current request if it can last long: a stream, a wait, or an upload. Not a write that is being executed."""
        if self.phase is Phase.STREAMING:
            return self._streamed_request
        request = self._request
        return request if request and (self._only_reads or self.phase is _BODY or request.needs_client) else None

    @property
    def _only_reads(self) -> bool:
        """Whether the application is working on a GET or HEAD request. Those are safe to cancel."""
        request = self._request
        return self._pending is not None and request is not None and request.only_reads

    def give_way(self) -> bool:
        """Close the connection now, or after the response to its write. Return False if that may take long."""
        if self._is_shed or self.phase is _STREAMING or self.phase in ENDED:
            return False
        if self.phase is _IDLE and self._was_of_member:
            return False  # Twisted's client drops a 503 that arrives with the last response. Its next write would have no outcome.
        if self.phase is _IDLE or self._only_reads:
            self.shed()
        elif self._request is None or self.lasting_request is not None:
            return False
        self._keeps_alive = False
        return True

    def shed(self) -> None:
        """Close the connection to make room for another.

        Send a 503 first. If a request is already on its way, the 503 tells the client that it was not executed.
        """
        self._is_shed = True
        if self.output.is_blocked:
            self.abort()
        elif self.phase is _RESPONDING and self._pending is not None:
            self._keeps_alive = False
            self._pending.cancel()
        elif self.phase in (_IDLE, _HEAD, _BODY):
            self.reject(no_room())
        else:
            self.abort()
