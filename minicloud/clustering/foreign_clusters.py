"""Stores what a cluster has decided about the foreign clusters in a split brain.

A cluster that has given way stays suspended until an operator *dismisses* the foreign cluster,
which tells our cluster to ignore it. Both decisions are on disk, so they survive a restart, and
they still hold if the foreign cluster stops responding. Members pass the decisions on to each other
(see ``MemberList``), so they apply to the whole cluster. They cannot go through the Raft log,
because a suspended cluster often has no leader.

:mod:`minicloud.clustering.cluster_choice` decides when to give way.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from contextlib import suppress

from msgspec import Struct
from msgspec.structs import replace

from minicloud.node.errors import Suspended, UnknownCluster
from minicloud.storage.errors import DiskUnavailable
from minicloud.storage.identity import is_recovered_from
from minicloud.storage.storage import Storage
from minicloud.wire.handshake import MAX_FOREIGN_CLUSTERS, ClusterDecisions

RECORD = "rivals"

# Begins the made-up id of a *branch*: a foreign cluster that has our own cluster id (see
# ``only_voter``).
BRANCH_PREFIX = "branch-"


class ForeignClustersRecord(Struct, frozen=True):
    """The content of ``rivals.record``."""

    # The cluster that the next three fields are about. They do not apply if this node is now in a
    # different cluster, for example after ``cloudctl recover``.
    cluster_id: str = ""
    # The foreign clusters that this cluster has given way to. Maps each id to the reason.
    suspended_for: dict[str, str] = {}
    dismissed: tuple[str, ...] = ()  # Ids of the foreign clusters that an operator has told this cluster to ignore.
    # Whether this node created the cluster, and has not yet seen every node of join_url join it.
    # Until then, the node keeps asking those nodes, in case one is in a foreign cluster.
    is_searching: bool = False
    # Id of the cluster that this node left most recently. The node has forgotten the votes that it
    # cast there, so it must not return.
    left: str = ""


class ForeignClusters:
    """The decisions about foreign clusters. Methods that change them may raise StorageError."""

    def __init__(self, storage: Storage, on_changed: Callable[[], object]) -> None:
        self._storage = storage
        self._record = storage.read_record(RECORD, ForeignClustersRecord) or ForeignClustersRecord()
        self._saved = self._record
        self._on_changed = on_changed  # Called after a suspension or a dismissal was added.

    @property
    def known(self) -> ForeignClustersRecord:
        """The decisions that apply to the cluster that this node is in now."""
        record = self._record
        cluster_id = self._storage.identity.cluster_id
        if record.cluster_id == cluster_id:
            return record
        dismissed = record.dismissed if is_recovered_from(cluster_id, record.cluster_id) else ()
        return ForeignClustersRecord(cluster_id, dismissed=dismissed, left=record.left)

    @property
    def branch_ids(self) -> list[str]:
        return [each for each in self.known.suspended_for if each.startswith(BRANCH_PREFIX)]

    def decisions(self) -> ClusterDecisions:
        """Return the decisions in the form in which they are sent to the other members."""
        known = self.known
        # Our learners may be voters of the other branch, which must go on serving.
        shared = tuple(each for each in known.suspended_for if each not in self.branch_ids)
        return ClusterDecisions(shared, known.dismissed)

    def suspend_for(self, cluster_id: str, finding: str) -> None:
        self._merge({cluster_id: finding}, ())

    def hear(self, node_id: str, decisions: ClusterDecisions) -> None:
        found = {each: f"member {node_id} has given way to cluster {each}" for each in decisions.suspended_for}
        self._merge(found, decisions.dismissed)

    def dismiss(self, cluster_id: str, met: Collection[str]) -> None:
        """Ignore a foreign cluster for good.

        ``met`` has the ids of the foreign clusters that this node has met, but has recorded no
        decision about. Raises UnknownCluster, and Suspended if the disk is full.
        """
        known = self.known
        if cluster_id not in (*known.suspended_for, *met, *known.dismissed):
            raise UnknownCluster(cluster_id)
        try:
            self._save(self._merged({}, (cluster_id,)))
        except DiskUnavailable as error:
            raise Suspended(f"This node cannot write to its disk ({error}). Correct that, and try again.") from None
        self._on_changed()

    def _merge(self, found: Mapping[str, str], dismissed: tuple[str, ...]) -> None:
        merged = self._merged(found, dismissed)
        if merged != self.known:
            self._record = merged
            self.save()
            self._on_changed()

    def _merged(self, found: Mapping[str, str], dismissed: tuple[str, ...]) -> ForeignClustersRecord:
        """A dismissal is final.

        So all members reach the same result, in whatever order they learn of the decisions.
        """
        known = self.known
        dismissed = tuple(sorted({*known.dismissed, *dismissed}))
        findings = {**found, **known.suspended_for}
        suspensions = sorted(
            (cluster_id, finding) for cluster_id, finding in findings.items() if cluster_id not in dismissed
        )
        return replace(
            known,
            suspended_for=dict(suspensions[:MAX_FOREIGN_CLUSTERS]),
            dismissed=dismissed[:MAX_FOREIGN_CLUSTERS],
        )

    def begin_search(self, cluster_id: str) -> None:
        """A node that creates a cluster must then look for foreign ones.

        A node in join_url that is unreachable now may later turn out to be in another cluster.
        """
        self._save(ForeignClustersRecord(cluster_id, is_searching=True, left=self._record.left))

    def end_search(self) -> None:
        self._record = replace(self.known, is_searching=False)
        self.save()

    def record_own_cluster_left(self) -> None:
        """Record that this node is leaving a cluster with other members, and must not return."""
        self._save(replace(self.known, left=self._storage.identity.cluster_id))

    def carry_over(self) -> None:
        """Write the decisions again, after the node has replaced its data folder."""
        self._saved = ForeignClustersRecord()
        self.save()

    def save(self) -> None:
        """If the disk is full, the decisions still apply in memory. A later call writes them."""
        with suppress(DiskUnavailable):
            self._save(self._record)

    def _save(self, record: ForeignClustersRecord) -> None:
        if record != self._saved:
            self._storage.write_record(RECORD, record)
        self._record = record
        self._saved = record
