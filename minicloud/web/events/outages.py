"""Tracks which members are down, and since when."""

from __future__ import annotations

from collections.abc import Callable, Mapping

from attrs import define, frozen

from minicloud.web.limits import OUTAGE_MEMORY_S


@frozen(order=True)
class Outage:
    since: float  # When the outage began, in seconds since the epoch.
    # True if this node saw the member up until the time ``since``. If False, the member was already
    # down when this node first got news of it, so the outage may have begun earlier.
    is_exact: bool


@define
class _Known:
    """The member was up at the time ``at`` if ``outage`` is None, and else has been down since."""

    at: float
    outage: Outage | None = None
    unknown_s: float = 0.0  # How long there has been no news of the member, in seconds.


class Outages:
    """``now`` returns a monotonic time in seconds, and ``wall_clock`` returns Unix time."""

    def __init__(self, now: Callable[[], float], wall_clock: Callable[[], float]) -> None:
        self._now = now
        self._wall_clock = wall_clock
        self._known: dict[str, _Known] = {}
        self._updated_at = now()

    def update(self, up: Mapping[str, bool | None], has_leader: bool) -> None:
        """Record which members are up. In ``up``, None means that a member's state is unknown.

        A follower does not hear from the other followers, so they may fail and recover unnoticed.
        For that reason, a member's last state is forgotten once there has been no news of the
        member for OUTAGE_MEMORY_S.

        Nothing is forgotten while the cluster has no leader. Without a leader, the nodes have no
        regular contact with each other, and an operator wants to know when the last contact was.
        """
        elapsed_s = self._now() - self._updated_at
        self._updated_at = self._now()
        at = round(self._wall_clock(), 3)
        before = self._known
        self._known = {}
        for node_id, is_up in up.items():
            known = before.get(node_id)
            if is_up:
                known = _Known(at)
            elif is_up is False:
                outage = (
                    Outage(at, is_exact=False) if known is None else known.outage or Outage(known.at, is_exact=True)
                )
                known = _Known(outage.since, outage)
            elif known is not None and has_leader:
                known.unknown_s += elapsed_s
            if known is not None and known.unknown_s < OUTAGE_MEMORY_S:
                self._known[node_id] = known

    def of(self, node_id: str) -> Outage | None:
        known = self._known.get(node_id)
        return None if known is None else known.outage
