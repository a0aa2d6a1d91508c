"""Reads the body of a response piece by piece, with no total timeout."""

from __future__ import annotations

from collections import deque
from typing import Any, cast

from twisted.internet.defer import Deferred
from twisted.internet.protocol import Protocol, connectionDone
from twisted.python.failure import Failure
from twisted.web.client import ResponseDone
from twisted.web.iweb import IResponse

from minicloud.http.sending.bodies import cut_connection


class PieceReader(Protocol):
    """Reads a body piece by piece. The transport is paused between reads, which applies backpressure to the server.

    ``silence_s`` is the timeout for each piece, in seconds.
    """

    def __init__(self, reactor: Any, response: IResponse, silence_s: float) -> None:
        self._reactor = reactor
        self._silence_s = silence_s
        self._pieces: deque[bytes] = deque()
        self._waiting: Deferred[None] | None = None
        self._has_ended = False
        self.is_complete = False
        """Whether the whole body has arrived."""
        cast(Any, response).deliverBody(self)

    async def read(self) -> bytes:
        """Return the next piece. Return ``b""`` at the end of the body, and also after a disconnect or timeout."""
        if not self._pieces and not self._has_ended:
            self._waiting = Deferred()
            self._waiting.addTimeout(self._silence_s, self._reactor, onTimeoutCancel=lambda *_: None)
            self._control("resumeProducing")
            await self._waiting
        return self._pieces.popleft() if self._pieces else b""

    def close(self) -> None:
        """Close the connection."""
        cut_connection(self.transport)

    def dataReceived(self, data: bytes) -> None:
        """Keep a piece until it is read."""
        self._pieces.append(data)
        self._control("pauseProducing")
        self._wake()

    def connectionLost(self, reason: Failure = connectionDone) -> None:
        """End the body."""
        self._has_ended = True
        self.is_complete = isinstance(reason.value, ResponseDone)
        self._wake()

    def _wake(self) -> None:
        if self._waiting is not None and not self._waiting.called:
            self._waiting.callback(None)

    def _control(self, method: str) -> None:
        # A body that arrived together with its head has no transport to control.
        getattr(self.transport, method, lambda: None)()
