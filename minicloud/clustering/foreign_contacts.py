"""Tracks the foreign clusters that this node has met recently.

We have *contact* with a foreign cluster if one of its nodes answers our status request, or connects
to our Raft port. Unlike the decisions in :mod:`minicloud.clustering.foreign_clusters`, contacts are
kept only in memory, and are soon forgotten.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

from attrs import frozen

from minicloud.clustering.cluster_choice import MemberReport, OwnState, foreign_clusters_in, warning_message

# How long a foreign cluster may take to find our cluster and give way. This is enough for several
# attempts: a node that has just created a cluster asks the nodes in its join_url at least every
# three seconds.
PATIENCE_S = 10.0

# How long we keep warning about a foreign cluster after we last met it. As long as a foreign
# cluster runs, it connects to us every two seconds.
FORGET_S = 10.0


@frozen
class _Contact:
    report: MemberReport
    # When we first met the cluster. While the cluster is suspended, each contact resets this time.
    first_s: float
    last_s: float  # When we last met the cluster.


class ForeignContacts:
    def __init__(self, now: Callable[[], float]) -> None:
        self._now = now
        self._contacts: dict[str, _Contact] = {}
        # A warning for the operator about each foreign cluster that ours does not give way to.
        self.warnings: dict[str, str] = {}

    @property
    def foreign_reports(self) -> list[MemberReport]:
        return [contact.report for contact in self._contacts.values()]

    @property
    def overdue(self) -> frozenset[str]:
        """Ids of the foreign clusters that have had enough time to find ours and to give way."""
        return frozenset(
            cluster_id for cluster_id, each in self._contacts.items() if each.last_s - each.first_s >= PATIENCE_S
        )

    def record_foreign(self, own: OwnState, reports: Sequence[MemberReport]) -> None:
        now_s = self._now()
        if own.cluster_id:
            for cluster_id, report in foreign_clusters_in(own, reports).items():
                self._meet(cluster_id, report, now_s)
        self.forget_stale_and_dismissed(own)

    def forget_stale_and_dismissed(self, own: OwnState) -> None:
        now_s = self._now()
        self._contacts = {
            cluster_id: contact
            for cluster_id, contact in self._contacts.items()
            if now_s - contact.last_s < FORGET_S and cluster_id not in own.dismissed
        }

    def _meet(self, cluster_id: str, report: MemberReport, now_s: float) -> None:
        earlier = self._contacts.get(cluster_id)
        if earlier is not None and earlier.report.is_in_join_url and not report.is_in_join_url:
            # Keep the earlier report: an HTTP response tells us more than a handshake.
            return
        first_s = now_s if earlier is None or earlier.report.is_suspended else earlier.first_s
        self._contacts[cluster_id] = _Contact(report, first_s, now_s)

    def update_warnings(self, own: OwnState) -> list[str]:
        """Update ``warnings``. Return the warnings about clusters that had no warning before."""
        earlier = self.warnings
        self.warnings = {
            cluster_id: warning_message(own, contact.report)
            for cluster_id, contact in self._contacts.items()
            if cluster_id not in own.suspended_for
        }
        return [self.warnings[cluster_id] for cluster_id in sorted(self.warnings.keys() - earlier.keys())]

    def clear(self) -> None:
        self._contacts = {}
