"""Twisted's reactor and asyncio's event loop for one simulated process. Each host name is its own address."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from twisted.internet import error as twisted_errors
from twisted.internet.address import IPv4Address
from twisted.python.failure import Failure

if TYPE_CHECKING:
    from tests.sim.clock import ProcessCall, ProcessClock
    from tests.sim.process import AnyProcess
    from tests.sim.programs.tcp import End, Tcp

LATE_S = 1e-9
"""Timers are this late. Otherwise, rounding could wake a loop just before its deadline, again and again."""

DELAYS_A_TURN = 2
"""The length of a turn, in times that bytes travel."""

KEEPALIVE_S = 3.0


class Reactor:
    """The part of a reactor that clients and routes use: time, names and outgoing connections."""

    def __init__(self, tcp: Tcp, process: AnyProcess, clock: ProcessClock) -> None:
        self.seconds = clock.seconds
        self.nameResolver = self
        self.on_dial: Callable[[], object] = lambda: None
        self._tcp = tcp
        self._process = process
        self._clock = clock

    def with_keepalive(self) -> Reactor:
        """Return a reactor of the same process whose connections have TCP keepalive."""
        return _KeepaliveReactor(self._tcp, self._process, self._clock)

    def dial(self, host: str, port: int, connected: Callable[[End | None], object]) -> None:
        """See ``Tcp.dial``."""
        self.on_dial()
        self._tcp.dial(self._process, host, port, connected)

    def callLater(self, delay: float, function: Callable[..., Any], *args: Any, **named: Any) -> ProcessCall:
        return self._clock.callLater(delay + LATE_S, function, *args, **named)

    def callSoon(self, function: Callable[[], object]) -> ProcessCall:
        """Call at the end of this turn. It takes a while, as on a busy node, so requests can meet in it."""
        return self.callLater(DELAYS_A_TURN * self._tcp.delay(), function)

    def resolveHostName(self, receiver: Any, hostName: str, portNumber: int = 0, **options: object) -> None:
        receiver.resolutionBegan(None)
        receiver.addressResolved(IPv4Address("TCP", hostName, portNumber))
        receiver.resolutionComplete()

    def connectTCP(self, host: str, port: int, factory: Any, timeout: float, bindAddress: object = None) -> _Connector:
        connector = _Connector(self, IPv4Address("TCP", host, port), factory, timeout)
        factory.startedConnecting(connector)
        self.dial(host, port, connector.connected)
        return connector


class _KeepaliveReactor(Reactor):
    """Drops a connection whose other end has been gone for a while, as after a loss of power."""

    def dial(self, host: str, port: int, connected: Callable[[End | None], object]) -> None:
        def begin(end: End | None) -> None:
            connected(end)
            if end is not None:
                self._probe(end)

        super().dial(host, port, begin)

    def _probe(self, end: End) -> None:
        if not end.is_open:
            return
        if end.other.is_open:
            self.callLater(KEEPALIVE_S, self._probe, end)
        else:
            self.callLater(KEEPALIVE_S, end.drop)


class _Connector:
    """A connection attempt of Twisted."""

    def __init__(self, reactor: Reactor, destination: IPv4Address, factory: Any, timeout_s: float) -> None:
        self._destination = destination
        self._factory = factory
        self._timeout = reactor.callLater(timeout_s, self._fail, twisted_errors.TimeoutError())

    def connected(self, end: End | None) -> None:
        if not self._timeout.active():
            if end is not None:
                end.abortConnection()
        elif end is None:
            self._timeout.cancel()
            self._fail(twisted_errors.ConnectionRefusedError())
        else:
            self._timeout.cancel()
            end.begin(self._factory.buildProtocol(end.getPeer()))

    def getDestination(self) -> IPv4Address:
        """Return the server's address. Twisted needs it to cancel the attempt."""
        return self._destination

    def stopConnecting(self) -> None:
        if self._timeout.active():
            self._timeout.cancel()
            self._fail(twisted_errors.UserError())

    def _fail(self, error: Exception) -> None:
        self._factory.clientConnectionFailed(self, Failure(error))


class EventLoop(asyncio.BaseEventLoop):
    """An event loop that never runs by itself: the reactor's clock makes its calls. ``on_error`` gets the exceptions of callbacks."""

    def __init__(self, reactor: Reactor, on_error: Callable[[BaseException], object]) -> None:
        super().__init__()
        self._reactor = reactor
        self._on_error = on_error

    def __del__(self) -> None:
        """There is nothing to close."""

    def call_exception_handler(self, context: dict[str, Any]) -> None:
        if "exception" in context:
            self._on_error(context["exception"])

    def time(self) -> float:
        return self._reactor.seconds()

    def call_at(self, when: float, callback: Any, *args: Any, context: Any = None) -> asyncio.TimerHandle:
        handle = asyncio.TimerHandle(when, callback, args, self, context)
        self._reactor.callLater(when - self.time(), _run_unless_cancelled, handle)
        return handle

    def call_soon(self, callback: Any, *args: Any, context: Any = None) -> asyncio.Handle:
        handle = asyncio.Handle(callback, args, self, context)
        self._reactor.callLater(0, _run_unless_cancelled, handle)
        return handle

    call_soon_threadsafe = call_soon

    async def create_connection(self, factory: Any, host: str, port: int, **tls: object) -> tuple[Any, Any]:
        done = self.create_future()

        def connected(end: End | None) -> None:
            if done.done():
                if end is not None:
                    end.abortConnection()
            elif end is None:
                done.set_exception(ConnectionRefusedError("connection refused"))
            else:
                transport = _LoopTransport(end, factory())
                end.begin(transport)
                done.set_result(transport)

        self._reactor.dial(host, port, connected)
        try:
            transport = await done
        except asyncio.CancelledError:
            if not done.cancelled() and done.exception() is None:  # The connection came in the same turn.
                done.result().abort()
            raise
        return transport, transport.protocol


def _run_unless_cancelled(handle: asyncio.Handle) -> None:
    if not handle.cancelled():
        handle._run()


class _LoopTransport(asyncio.Transport):
    """A transport for a protocol of asyncio. To its End, it is a protocol and a producer of Twisted."""

    def __init__(self, end: End, protocol: asyncio.Protocol) -> None:
        super().__init__()
        self.protocol = protocol
        self._end = end

    # For asyncio

    def write(self, data: bytes) -> None:
        self._end.write(data)

    def abort(self) -> None:
        self._end.abortConnection()

    def is_closing(self) -> bool:
        return self._end.disconnecting

    def pause_reading(self) -> None:
        self._end.pauseProducing()

    def resume_reading(self) -> None:
        self._end.resumeProducing()

    # For the End

    def makeConnection(self, end: End) -> None:
        end.registerProducer(self, True)
        self.protocol.connection_made(self)

    def dataReceived(self, data: bytes) -> None:
        self.protocol.data_received(data)

    def connectionLost(self, reason: Failure) -> None:
        self.protocol.connection_lost(ConnectionResetError() if reason.check(twisted_errors.ConnectionLost) else None)

    def pauseProducing(self) -> None:
        self.protocol.pause_writing()

    def resumeProducing(self) -> None:
        self.protocol.resume_writing()

    def stopProducing(self) -> None:
        """Do nothing: ``connectionLost`` follows."""
