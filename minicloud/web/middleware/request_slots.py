"""Limits how many long-running requests of each kind a node serves at a time."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Hashable
from typing import Any
from weakref import WeakValueDictionary

from twisted.internet.defer import DeferredLock
from twisted.logger import Logger

from minicloud.common.throttle import Throttle
from minicloud.http.limits import LASTING_SHARE, SHARE_OF_ONE_ADDRESS
from minicloud.http.messages import Request
from minicloud.http.problems import Problem
from minicloud.http.slots import QueuedSlots, Slots
from minicloud.web.limits import (
    EXPORT_PATIENCE_S,
    MAX_EXPORTS,
    MAX_IMPORTS,
    MAX_LARGE_APPLIES,
    MAX_LARGE_FORGETS,
    MAX_STREAMS,
    MAX_WAITER_SHARE,
    MAX_WATCHER_SHARE,
)

_log = Logger(namespace="minicloud.web.request_slots")  # Users' log filters know this name.


class RequestSlots:
    """``connections`` is the node's connection limit. ``owner`` returns whose request it is."""

    def __init__(self, connections: int, owner: Callable[[Any], Hashable], reactor: Any) -> None:
        here = "on this node; try again, or ask another node."
        of_one_address = connections * SHARE_OF_ONE_ADDRESS * LASTING_SHARE
        lasting = Slots(of_one_address, f"streams and waits from your address are open {here}", owner, per_address=True)
        self.lasting = lasting  # The limit on all streams and waits of one client address together.
        self.exports = QueuedSlots(MAX_EXPORTS, f"clients read many keys {here}", owner, reactor, EXPORT_PATIENCE_S)
        # Transactions build their long responses one at a time, because each response may need 48
        # MiB.
        self.long_results = DeferredLock()
        # One lock for each ``Idempotency-Key`` of a running ``POST /undo`` or ``POST /apply``. The
        # lock keeps a request and its retries from proposing commands at the same time.
        self.step_locks: WeakValueDictionary[str, DeferredLock] = WeakValueDictionary()
        self.imports = Slots(MAX_IMPORTS, f"imports are in progress {here}", owner)
        self.large_applies = Slots(MAX_LARGE_APPLIES, "large applies or copies are in progress; try again.", owner)
        self.large_forgets = Slots(MAX_LARGE_FORGETS, "requests forget many keys at the moment; try again.", owner)
        self.watch_streams = WatchSlots(
            connections * MAX_WATCHER_SHARE, f"clients watch keys {here}", owner, lasting, reactor.seconds
        )
        self.lock_waits = Slots(connections * MAX_WAITER_SHARE, f"requests wait for locks {here}", owner, lasting)
        self.event_streams = Slots(
            MAX_STREAMS, "event streams are open; close a page, or use format=json.", owner, lasting
        )


class WatchSlots(Slots):
    """Slots whose refusals show in the log and the status.

    Clients retry a refused watch, so nobody else may notice that they get no changes.
    """

    def __init__(
        self, limit: float, what: str, owner_of: Callable[[Any], Hashable], within: Slots, now: Callable[[], float]
    ) -> None:
        super().__init__(limit, what, owner_of, within)
        self._now = now
        self._warnings = Throttle(now)
        self.refused_count = 0
        self._refused_at = 0.0

    def take(self, request: Request, may_exceed: bool = False) -> None:
        try:
            super().take(request, may_exceed)
        except Problem:
            self.refused_count += 1
            self._refused_at = self._now()
            if self._warnings.admits():
                self._log_refusal(request)
            raise

    def _log_refusal(self, request: Request) -> None:
        counts = Counter(each.address for each in self._holders)
        busiest = max(counts, key=counts.__getitem__, default=request.address)
        _log.warn(
            "refused a watch from {address} ({refused} since this node started), because too many watches or waits "
            "are open. Of {watches} watches, {most} come from {busiest}. Run cloudctl top",
            address=request.address,
            refused=self.refused_count,
            watches=len(self),
            most=counts[busiest],
            busiest=busiest,
        )

    @property
    def refused_seconds_ago(self) -> int | None:
        return int(self._now() - self._refused_at) if self.refused_count else None
