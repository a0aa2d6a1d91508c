"""Runs the client on the reactor."""

from __future__ import annotations

import signal
import time
from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial
from queue import Empty, Queue
from threading import Thread
from typing import Any, TypeVar, cast

import click
from attrs import field, frozen
from twisted.internet.defer import Deferred
from twisted.internet.task import react
from twisted.internet.threads import deferToThreadPool
from twisted.python.failure import Failure

from minicloud.cli.options import SharedOptions
from minicloud.client import TwistedClient
from minicloud.client.servers import parse_servers
from minicloud.clock import make_monotonic
from minicloud.http.host_names import look_up_in_daemon_threads

MAX_WAIT_S = 0.1
"""Time between two checks for Ctrl+C, in seconds."""

_Result = TypeVar("_Result")


class Interrupted(Exception):
    """The user or the system stopped the program before it had a result."""


@frozen
class Session:
    """The objects that a command uses while the reactor runs."""

    reactor: Any
    new_client: Callable[[], TwistedClient]
    """Returns a client with the user's options and its own connections."""
    in_thread: Callable[..., Deferred[Any]]
    """Calls a function with arguments in a thread. The thread does not delay the end of the process."""
    now: Callable[[], float] = time.perf_counter
    """Returns a monotonic time in seconds."""
    interrupted_twice: Deferred[None] = field(factory=Deferred)
    """Fires at the second interruption. The command must then exit at once, without cleaning up."""


def run(options: SharedOptions, work: Callable[[Session], Awaitable[_Result]]) -> _Result:
    """Run the reactor for ``work``, and return its result.

    A reactor cannot be restarted, so this works only once per process, unless :func:`keep_running` was called.
    Raises ClientError, Interrupted and click.UsageError.
    """
    try:
        servers = parse_servers(options.servers)
    except ValueError as error:
        raise click.UsageError(str(error)) from None

    def new_client(reactor: Any) -> TwistedClient:
        return TwistedClient(servers, token=options.token, timeout_s=options.timeout_s, reactor=reactor)

    if _background is not None:
        return _background.run(new_client, work)
    return _run_once(new_client, work)


def _run_once(new_client: Callable[[Any], TwistedClient], work: Callable[[Session], Awaitable[_Result]]) -> _Result:
    outcome: list[_Result | Exception] = []
    interrupted_twice: Deferred[None] = Deferred()

    async def main(reactor: Any) -> None:
        make_monotonic(reactor)

        def note_interruption() -> None:
            # Record the interruption before the shutdown closes the connections. Otherwise, the user would see a connection error.
            if not outcome:
                outcome.append(Interrupted())
            _handle_next_signal(reactor, interrupted_twice)

        daemon_threads = look_up_in_daemon_threads(reactor)
        in_thread = partial(deferToThreadPool, reactor, daemon_threads)
        reactor.addSystemEventTrigger("before", "shutdown", note_interruption)
        # Send no request until the reactor runs. Until then, Ctrl+C raises KeyboardInterrupt, which we report as
        # "Nothing was sent".
        await _running(reactor)
        _stop_on_hangup(reactor)
        try:
            running = Session(reactor, partial(new_client, reactor), in_thread, interrupted_twice=interrupted_twice)
            outcome.append(await work(running))
        except Exception as error:
            outcome.append(error)

    with suppress(SystemExit):
        react(main)
    result = outcome[0]
    if isinstance(result, Exception):
        raise result
    return result


class _Background:
    """Runs the reactor in a thread, so that a process can run many commands."""

    def __init__(self) -> None:
        from twisted.internet import reactor

        self._reactor = cast(Any, reactor)
        make_monotonic(self._reactor)
        daemon_threads = look_up_in_daemon_threads(reactor)
        self._in_thread = partial(deferToThreadPool, self._reactor, daemon_threads)
        Thread(target=self._reactor.run, kwargs={"installSignalHandlers": False}, daemon=True).start()

    def run(self, new_client: Callable[[Any], TwistedClient], work: Callable[[Session], Awaitable[_Result]]) -> _Result:
        """Return the result of ``work``. Ctrl+C cancels the work."""
        outcomes: Queue[_Result | Failure] = Queue()
        begun: list[Deferred[Any]] = []

        async def carry_out() -> _Result:
            return await work(Session(self._reactor, partial(new_client, self._reactor), self._in_thread))

        def begin() -> None:
            begun.append(Deferred.fromCoroutine(carry_out()).addBoth(outcomes.put))

        self._reactor.callFromThread(begin)
        try:
            outcome = _next(outcomes)
        except KeyboardInterrupt:
            self._reactor.callFromThread(lambda: begun[0].cancel())
            raise Interrupted from None
        if isinstance(outcome, Failure):
            outcome.raiseException()
        return outcome


_background: _Background | None = None


def keep_running() -> None:
    """Keep the reactor running between two calls of :func:`run`."""
    global _background
    _background = _background or _Background()


def _next(queue: Queue[_Result]) -> _Result:
    """Return the next item. Poll for it, because Ctrl+C cannot interrupt ``queue.get`` on Windows."""
    while True:
        with suppress(Empty):
            return queue.get(timeout=MAX_WAIT_S)


def _running(reactor: Any) -> Deferred[None]:
    """Return a Deferred that fires when the reactor runs."""
    running: Deferred[None] = Deferred()
    reactor.callWhenRunning(running.callback, None)
    return running


def _stop_on_hangup(reactor: Any) -> None:
    """Treat SIGHUP like SIGTERM. Otherwise, closing the terminal would leave the program of ``cloudctl lock`` running without its lock."""
    number = getattr(signal, "SIGHUP", None)
    if number is not None and signal.getsignal(number) is signal.SIG_DFL:  # Under nohup, keep ignoring SIGHUP.
        signal.signal(number, reactor.sigTerm)


def _handle_next_signal(reactor: Any, interrupted_twice: Deferred[None]) -> None:
    """Make the next signal fire ``interrupted_twice``. Twisted's own handler would stop the reactor again and print a traceback."""

    def fire() -> None:
        if not interrupted_twice.called:
            interrupted_twice.callback(None)

    for name in ("SIGINT", "SIGTERM", "SIGHUP", "SIGBREAK"):
        number = getattr(signal, name, None)
        if number is not None and signal.getsignal(number) in (reactor.sigInt, reactor.sigTerm, reactor.sigBreak):
            signal.signal(number, lambda *_: reactor.callFromThread(fire))
