"""Limits the requests of one kind that last long, such as watches or exports, and shares the places among their owners."""

from __future__ import annotations

from collections.abc import Callable, Hashable
from math import ceil, inf
from typing import Any

from twisted.internet.defer import Deferred

from minicloud.http.limits import KEPT_FOR_OTHERS
from minicloud.http.messages import Request
from minicloud.http.problems import Code, Problem


class Slots:
    """Room for ``limit`` requests. A request keeps its place until its response or its stream has ended, or its client is gone.

    ``what`` explains a refusal, after the number of requests. ``owner_of`` tells whose request it is: the last places go only to
    owners that have few (see KEPT_FOR_OTHERS), and to the owner None. With ``per_address``, each address has a room of its own.
    A request also needs a place ``within``. A refusal ``closes`` the connection: a client that leaks requests would keep that, too.
    """

    def __init__(
        self,
        limit: float,
        what: str,
        owner_of: Callable[[Any], Hashable],
        within: Slots | None = None,
        per_address: bool = False,
        closes: bool = True,
    ) -> None:
        self.limit = int(limit)
        self._what, self._owner_of, self._within, self._per_address = what, owner_of, within, per_address
        self._closes = closes
        self._holders: dict[Request, tuple[str, Hashable]] = {}
        self._counts: dict[Hashable, int] = {}
        """The number of holders, by room, and by room and owner."""

    def __len__(self) -> int:
        return len(self._holders)

    def _holder(self, request: Request) -> tuple[str, Hashable]:
        return request.network if self._per_address else "", self._owner_of(request)

    def _has_room(self, holder: tuple[str, Hashable]) -> bool:
        free, kept = self.limit - self._counts.get(holder[0], 0), ceil(self.limit * KEPT_FOR_OTHERS)
        return free > kept or (free > 0 and (holder[1] is None or self._counts.get(holder, 0) < kept))

    def _refusal(self, holder: tuple[str, Hashable]) -> Problem:
        own = "" if holder[1] is None else f" Of these, {self._counts.get(holder, 0)} are your own."
        return Code.OVERLOADED(f"{self._counts.get(holder[0], 0)} {self._what}{own}")

    def take(self, request: Request, may_exceed: bool = False) -> None:
        """Give a request a place, unless it has one. Raises Problem (503)."""
        if request in self._holders:
            return
        holder = self._holder(request)
        if not (may_exceed or self._has_room(holder)):
            request.is_last = self._closes
            raise self._refusal(holder)
        if self._within is not None:
            self._within.take(request, may_exceed)
        self._holders[request] = holder
        for key in (holder[0], holder):
            self._counts[key] = self._counts.get(key, 0) + 1
        request.on_end += (self.release,)

    def release(self, request: Request) -> None:
        """Free the place of a request, if it has one."""
        if (holder := self._holders.pop(request, None)) is not None:
            for key in (holder[0], holder):
                if count := self._counts.pop(key) - 1:
                    self._counts[key] = count


class QueuedPlaces(Slots):
    """Places for which a request may wait. Owners take turns. All who wait are refused if no place frees up for ``patience_s``."""

    def __init__(
        self, limit: int, what: str, owner_of: Callable[[Any], Hashable], reactor: Any, patience_s: float
    ) -> None:
        super().__init__(limit, what, owner_of)
        self._reactor, self._patience_s = reactor, patience_s
        self._queues: dict[tuple[str, Hashable], dict[Request, Deferred[None]]] = {}
        self._timer: Any = None
        self._taken_at = -inf

    @property
    def is_moving(self) -> bool:
        """Whether any request has got its turn within the last ``patience_s``."""
        return bool(self._reactor.seconds() - self._taken_at < self._patience_s)

    def take(self, request: Request, may_exceed: bool = False) -> None:
        """See Slots."""
        super().take(request, may_exceed)
        self._taken_at = self._reactor.seconds()

    def is_open_to(self, request: Request) -> bool:
        """Return whether a request has a place, or can take one without passing another."""
        holder = self._holder(request)
        return request in self._holders or (holder not in self._queues and self._has_room(holder))

    def wait(self, request: Request) -> Deferred[None]:
        """Fire when the request has a place. Fails with Problem (503)."""
        holder = self._holder(request)
        queue = self._queues.setdefault(holder, {})
        queue[request] = Deferred(lambda _: self._leave(holder, request))
        self._timer = self._timer or self._reactor.callLater(self._patience_s, self._give_up)
        return queue[request]

    def release(self, request: Request) -> None:
        """See Places. The next request begins in a later reactor turn, so that a long queue does not block the reactor."""
        if request in self._holders and self._timer is not None:
            self._set_timer(0, self._admit)
        super().release(request)

    def _set_timer(self, delay_s: float, act: Callable[[], None]) -> None:
        if self._timer is not None and self._timer.active():
            self._timer.cancel()
        self._timer = self._reactor.callLater(delay_s, act) if self._queues else None

    def _leave(self, holder: tuple[str, Hashable], request: Request) -> None:
        del self._queues[holder][request]
        if not self._queues[holder]:
            del self._queues[holder]
        if not self._queues:
            self._set_timer(0, self._admit)

    def _admit(self) -> None:
        holder = next(filter(self._has_room, self._queues), None)
        if holder is None:
            self._set_timer(self._patience_s, self._give_up)
            return
        queue = self._queues[holder] = self._queues.pop(holder)  # now last
        request, waiting = next(iter(queue.items()))
        self._leave(holder, request)
        self.take(request)
        self._set_timer(0, self._admit)
        waiting.callback(None)

    def _give_up(self) -> None:
        queues, self._queues, self._timer = self._queues, {}, None
        for holder, queue in queues.items():
            for waiting in queue.values():
                waiting.errback(self._refusal(holder))
