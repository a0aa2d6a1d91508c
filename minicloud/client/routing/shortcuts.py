"""Decides when writes skip a follower that forwards them, and go to the leader that it names.

A forwarded write costs the cluster several times as much. But perhaps only the follower can reach the leader, as behind a firewall. So
a shortcut is on trial until the leader has responded, and a leader that fails its trial is left alone for a while.
"""

from __future__ import annotations

from math import inf

from attrs import define, field, frozen

FIRST_REST_S = 10.0
"""How long a leader is left alone after its first failed trial, in seconds. That doubles each time, because a trial can delay a write."""

LONGEST_REST_S = 600.0


@frozen
class _Rest:
    seconds: float
    until: float


_NO_REST = _Rest(FIRST_REST_S / 2, -inf)


@define
class Shortcuts:
    """Threads may share this without a lock. At worst, a leader is tried once more or once less."""

    on_trial: str | None = None
    """The server that a follower has named, and that has got no write since."""
    _rests: dict[str, _Rest] = field(factory=dict)
    """By server."""

    def suggest(self, leader: str, now: float) -> None:
        """Put a leader on trial, unless it has failed lately."""
        if now >= self._rests.get(leader, _NO_REST).until:
            self.on_trial = leader

    def passed(self, leader: str) -> None:
        """Record that the leader has responded."""
        self.on_trial = None
        self._rests.pop(leader, None)

    def failed(self, leader: str, now: float) -> None:
        """Record that it has not. Several writes that fail together count once."""
        if self.on_trial == leader:
            self.on_trial = None
            seconds = min(2 * self._rests.get(leader, _NO_REST).seconds, LONGEST_REST_S)
            self._rests[leader] = _Rest(seconds, now + seconds)
