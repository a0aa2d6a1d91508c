"""Makes each *turn* (iteration) of the epoll reactor (Linux) cheaper.

This lowers the latency of writes: a single write takes two turns on the leader, and one turn on
each follower.

We avoid two costs. Twisted sets up a log context for each socket event, although our log does not
show it. And Twisted puts even a call without a delay into its heap of timers, which it sorts in
Python.
"""

# ruff: noqa: SLF001 (The reactor has no public way to replace its polling.)

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from twisted.logger import Logger

# If a later Twisted lacks one of these, ``shorten_turns`` changes nothing.
_PRIVATE_NAMES = ("_poller", "_selectables", "_doReadOrWrite")

_log = Logger(namespace="minicloud.service.event_loop")  # Users' log filters know this name.


class _Soon:
    """A call at the end of a turn.

    It has only the methods of IDelayedCall that Raft's driver uses.
    """

    __slots__ = ("function",)

    def __init__(self, function: Callable[[], object]) -> None:
        self.function: Callable[[], object] | None = function

    def active(self) -> bool:
        return self.function is not None

    def cancel(self) -> None:
        self.function = None


def shorten_turns(reactor: Any) -> None:
    """Replace the polling of an epoll reactor, and give it ``callSoon``.

    Other reactors stay as they are. Like ``callLater(0, function)``, ``callSoon(function)`` runs
    the function after the events of the current poll, or of the next poll if it is called outside
    of one.
    """
    if type(reactor).__name__ != "EPollReactor" or not all(hasattr(reactor, name) for name in _PRIVATE_NAMES):
        return
    poll = reactor._poller.poll
    watched = reactor._selectables
    dispatch = reactor._doReadOrWrite
    waiting: list[_Soon] = []

    def call_soon(function: Callable[[], object]) -> _Soon:
        call = _Soon(function)
        waiting.append(call)
        return call

    def iterate(timeout_s: float | None) -> None:
        nonlocal waiting
        for descriptor, events in poll(0 if waiting else timeout_s, len(watched)):
            if descriptor in watched:  # an earlier event may have closed it
                try:
                    dispatch(watched[descriptor], descriptor, events)
                except Exception:
                    _log.failure("a bug in minicloud")
        due = waiting
        waiting = []
        for call in due:
            function = call.function
            call.function = None
            try:
                if function is not None:
                    function()
            except Exception:
                _log.failure("a bug in minicloud")

    reactor.callSoon = call_soon
    reactor.doIteration = iterate
