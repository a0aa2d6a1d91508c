"""Measures what each request costs, but only while somebody observes the server.

The server works in short *pieces*, such as parsing a request or running one step of a search.
``timed`` runs such a piece, and the code inside calls ``note`` to say which requests it serves.
Consensus and the disk run outside of all pieces, so their time is not measured.

Code that runs for every request tests ``observers`` first, because even an empty call takes time.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable, Mapping
from typing import Any, TypeAlias

from attrs import define, frozen


@define
class Usage:
    body_bytes: int = 0  # The bytes of bodies that were received or sent.
    status: int = 0  # The status of the response, if this piece has sent it.
    setup_s: float = 0.0  # The time of the TLS handshake, if this piece has begun a connection's first request.


@frozen
class FailedHandshake:
    """Takes the place of a request, for a connection that has ended during its TLS handshake."""

    address: str


# Called after each piece of work, with the requests that it served and the seconds it took.
Observer: TypeAlias = Callable[[Mapping[Any, Usage], float], None]


class Meter:
    def __init__(self, now: Callable[[], float]) -> None:
        self._now = now
        self.observers: list[Observer] = []
        # The requests of the piece that is running. None between pieces.
        self._served: dict[Hashable, Usage] | None = None

    def timed(self, work: Callable[[], object]) -> None:
        """Run a piece of work, and report it. Inside another piece, it becomes a part of that."""
        if self._served is not None:
            work()
            return
        served: dict[Hashable, Usage] = {}
        self._served = served
        began_at = self._now()
        try:
            work()
        finally:
            self._served = None
        self._report(served, self._now() - began_at)

    def note(self, request: Hashable, body_bytes: int = 0, status: int = 0, setup_s: float = 0.0) -> None:
        """Record that the running code serves ``request``."""
        if self._served is None:
            if self.observers:
                self._report({request: Usage(body_bytes, status, setup_s)}, 0.0)
        elif (usage := self._served.get(request)) is None:
            self._served[request] = Usage(body_bytes, status, setup_s)
        else:
            usage.body_bytes += body_bytes
            usage.status = status or usage.status
            usage.setup_s += setup_s

    def _report(self, served: Mapping[Hashable, Usage], seconds: float) -> None:
        for observer in self.observers:
            observer(served, seconds)
