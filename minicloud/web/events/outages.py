"""Since when the members that are down have been down."""

from __future__ import annotations

from collections.abc import Callable, Mapping

from attrs import define, frozen

from minicloud.web.limits import OUTAGE_MEMORY_S


@frozen(order=True)
class Outage:
    """A member is down."""

    since: float
    """Seconds since the epoch."""
    is_exact: bool
    """Whether it was seen to be up until then. If not, it may have been down for longer."""


@define
class _Known:
    """The last thing that was known about a member: it was up at ``at``, or it has been down since ``at``."""

    at: float
    outage: Outage | None = None
    unknown_s: float = 0.0
    """For how long nothing newer has been known."""


class Outages:
    """Follows whether the members are up. ``now`` returns a monotonic time in seconds, ``wall_clock`` Unix time."""

    def __init__(self, now: Callable[[], float], wall_clock: Callable[[], float]) -> None:
        self._now = now
        self._wall_clock = wall_clock
        self._known: dict[str, _Known] = {}
        self._updated_at = now()

    def update(self, up: Mapping[str, bool | None], has_leader: bool) -> None:
        """Record which members are up; None means unknown.

        A follower knows nothing about the other followers, so they may come and go unseen, and what it knew is soon forgotten.
        Without a leader nothing is forgotten: nobody is in contact then, and the last contact is what an operator wants to know.
        """
        elapsed_s, self._updated_at = self._now() - self._updated_at, self._now()
        at = round(self._wall_clock(), 3)
        before, self._known = self._known, {}
        for node_id, is_up in up.items():
            known = before.get(node_id)
            if is_up:
                known = _Known(at)
            elif is_up is False:
                outage = Outage(at, False) if known is None else known.outage or Outage(known.at, True)
                known = _Known(outage.since, outage)
            elif known is not None and has_leader:
                known.unknown_s += elapsed_s
            if known is not None and known.unknown_s < OUTAGE_MEMORY_S:
                self._known[node_id] = known

    def of(self, node_id: str) -> Outage | None:
        """Return a member's outage, or None if it is not known to be down."""
        known = self._known.get(node_id)
        return None if known is None else known.outage
