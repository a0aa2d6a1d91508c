"""Lets requests wait while a new founder listens for an existing cluster, before its node starts."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorTime
from twisted.python.failure import Failure

from minicloud.node.errors import NodeStarting


class Lobby:
    """The requests that wait for the node's start. The limits of the HTTP server bound their number."""

    def __init__(self, reactor: IReactorTime) -> None:
        self._reactor = reactor
        self._waiting: list[Deferred[None]] = []
        self.is_open = False
        """Whether requests wait here. Otherwise, a node that has not started rejects them."""

    def wait(self, timeout_s: float, retry: Callable[[float], Any]) -> Deferred[Any]:
        """When the lobby closes, call ``retry`` with the rest of ``timeout_s``, and fire with its result.

        Fails with NodeStarting if the timeout comes first.
        """
        deadline_s = self._reactor.seconds() + timeout_s
        waiting: Deferred[None] = Deferred()
        self._waiting.append(waiting)
        waiting.addTimeout(timeout_s, self._reactor, lambda *_: Failure(NodeStarting()))
        return waiting.addCallback(lambda _: retry(deadline_s - self._reactor.seconds()))

    def close(self) -> None:
        """Let the requests go on, in their order of arrival."""
        self.is_open = False
        waiting, self._waiting = self._waiting, []
        for each in waiting:
            if not each.called:
                each.callback(None)
