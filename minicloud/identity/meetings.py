"""The rivals that this node has met lately. Unlike the decisions in :mod:`minicloud.identity.rivals`, a meeting is soon forgotten."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from attrs import frozen

from minicloud.identity.cluster_choice import MemberReport, OwnState, rivals_in, warning

PATIENCE_S = 10.0
"""How long a rival may take to find our cluster and give way. A founder that searches asks at least every three seconds."""

FORGET_S = 10.0
"""How long we warn about a rival after we last met it. A rival that runs dials every two seconds."""


@frozen
class _Meeting:
    """Our contact with a rival."""

    report: MemberReport
    first_s: float
    """Since when we have seen it without a suspension."""
    last_s: float


class Meetings:
    """The meetings, by the id of the rival cluster."""

    def __init__(self, now: Callable[[], float]) -> None:
        self._now = now
        self._meetings: dict[str, _Meeting] = {}
        self.warnings: dict[str, str] = {}
        """A message for the operator about each rival that our cluster does not give way to."""

    @property
    def reports(self) -> list[MemberReport]:
        """The newest report of each rival."""
        return [meeting.report for meeting in self._meetings.values()]

    @property
    def overdue(self) -> frozenset[str]:
        """The rivals that have had enough time to find our cluster and to give way."""
        return frozenset(rival for rival, each in self._meetings.items() if each.last_s - each.first_s >= PATIENCE_S)

    def record(self, own: OwnState, reports: Sequence[MemberReport]) -> None:
        """Record the rivals in these reports, and forget those that are gone or dismissed."""
        now_s = self._now()
        if own.cluster_id:
            for rival, report in rivals_in(own, reports).items():
                self._meet(rival, report, now_s)
        self._meetings = {
            rival: meeting
            for rival, meeting in self._meetings.items()
            if now_s - meeting.last_s < FORGET_S and rival not in own.dismissed
        }

    def _meet(self, rival: str, report: MemberReport, now_s: float) -> None:
        earlier = self._meetings.get(rival)
        if earlier is not None and earlier.report.is_in_join_url and not report.is_in_join_url:
            return  # A response over HTTP tells more than a handshake.
        first_s = now_s if earlier is None or earlier.report.is_suspended else earlier.first_s
        self._meetings[rival] = _Meeting(report, first_s, now_s)

    def update_warnings(self, own: OwnState) -> list[str]:
        """Update ``warnings``, and return those about rivals that had none."""
        earlier = self.warnings
        self.warnings = {
            rival: warning(own, meeting.report)
            for rival, meeting in self._meetings.items()
            if rival not in own.suspended_for
        }
        return [self.warnings[rival] for rival in sorted(self.warnings.keys() - earlier.keys())]

    def clear(self) -> None:
        """Forget all meetings."""
        self._meetings = {}
