"""Remembers pauses of this process. A request that has waited through one may be too old to apply."""

from __future__ import annotations

import math
from collections.abc import Callable

from minicloud.node.errors import Suspended

LONG_PAUSE_S = 5.0
"""After a process pause longer than this, the node briefly rejects requests with an ``Idempotency-Key``.

A process pauses when its machine is suspended, for example. A write may then wait in a socket while its client retries through
another node. If the cluster forgets the ``Idempotency-Key`` before the pause ends, the waiting write is applied too.

The cluster remembers the key for 60 s, and clients stop retrying after 50 s. LONG_PAUSE_S must be less than the 10 s in between."""

SHORT_PAUSE_S = 1.5
"""After a process pause longer than this, the node briefly rejects new imports, restores and membership changes.

These requests have no ``Idempotency-Key``. If the client has retried through another node meanwhile, the delayed original would run
too, and could undo newer changes. Clients may retry after 2 s without a response, so this limit must be below 2 s."""

AFTER_PAUSE_S = 2.0
"""How long requests are rejected after a pause of this process. That is enough to read all requests that waited in the sockets."""


class Pauses:
    """The last pauses of this process."""

    def __init__(self, now: Callable[[], float]) -> None:
        self._now = now
        self._long_until_s = -math.inf
        """When the last long pause of this process ended."""
        self._short_until_s = -math.inf
        """When the last pause longer than SHORT_PAUSE_S ended."""

    def record(self, begun_s: float) -> None:
        """Record that this process has done nothing since ``begun_s``."""
        now = self._now()
        if now - begun_s > SHORT_PAUSE_S:
            self._short_until_s = now
        if now - begun_s > LONG_PAUSE_S:
            self._long_until_s = now

    def has_just_ended(self, only_long: bool) -> bool:
        """Return whether a pause has ended just now."""
        return self._now() < (self._long_until_s if only_long else self._short_until_s) + AFTER_PAUSE_S


def too_old() -> Suspended:
    """Return the error for a request that may have waited through a pause."""
    return Suspended("This process was paused or has just started, and the request may be too old. Send it again.")
