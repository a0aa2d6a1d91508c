"""Decides when an outgoing request has waited long enough."""

from __future__ import annotations

from collections.abc import Callable
from math import inf
from typing import Any

from twisted.internet.interfaces import IDelayedCall


class RequestGroup:
    def __init__(self) -> None:
        # An ordered set, so that the requests time out in the order in which they were sent.
        self.members: dict[RequestTimeouts, None] = {}

    def time_out_within(self, seconds: float, reason: str) -> None:
        """Let the current requests fail with ``reason``, unless they end within ``seconds``.

        Requests that join the group later are not affected.
        """
        for member in self.members:
            member.shorten(seconds, reason)


class RequestTimeouts:
    def __init__(self, reactor: Any, timeout_s: float, read_timeout_s: float, group: RequestGroup | None) -> None:
        self._reactor = reactor
        self._timeout_s = timeout_s
        self._read_timeout_s = read_timeout_s
        self._group = group
        self._why_shortened = ""
        self._until = reactor.seconds() + timeout_s
        self._timer: IDelayedCall | None = None
        self._has_response = False
        self._last_piece_at = reactor.seconds()

    @property
    def is_over(self) -> bool:
        return self._timer is not None and not self._timer.active()

    def begin(self, cancel: Callable[[], object]) -> None:
        self._timer = self._reactor.callLater(self._remaining_s(), cancel)
        if self._group is not None:
            self._group.members[self] = None

    def shorten(self, seconds: float, reason: str) -> None:
        until = self._reactor.seconds() + seconds
        if until < self._until:
            self._until = until
            self._why_shortened = reason
            self._reset_timer()

    def received(self) -> None:
        self._has_response = True
        self.sent()

    def sent(self) -> None:
        if self._read_timeout_s < inf:
            self._last_piece_at = self._reactor.seconds()
            self._reset_timer()

    def end(self) -> None:
        if self._timer is not None and self._timer.active():
            self._timer.cancel()
        if self._group is not None:
            del self._group.members[self]

    def reason(self, unsent: bool) -> str:
        """Describe the timeout that expired. ``unsent`` is true if it expired while connecting."""
        if self._why_shortened:
            return self._why_shortened
        if not self._has_response:
            return (
                f"no {'connection' if unsent else 'response'} within {min(self._timeout_s, self._read_timeout_s):.3g} s"
            )
        if self._last_piece_at + self._read_timeout_s < self._until:
            return f"nothing more of the response arrived for {self._read_timeout_s:.3g} s"
        return f"no complete response within {self._timeout_s:.3g} s"

    def _reset_timer(self) -> None:
        if self._timer is not None and self._timer.active():
            self._timer.reset(self._remaining_s())

    def _remaining_s(self) -> float:
        until: float = min(self._last_piece_at + self._read_timeout_s, self._until)
        return max(0.0, until - float(self._reactor.seconds()))
