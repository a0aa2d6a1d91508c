"""Keeps copies of a data folder out of the cluster.

A copy has the same instance id as its original, so peers would count its votes, although it may
lack entries or votes that the original has recorded. A node learns in a handshake that its folder
is a copy: either a leader has seen the folder acknowledge more entries than it holds, or a peer has
a link with another process that uses the same folder. The node then excludes the folder, and
rejoins with a new one, see :mod:`minicloud.clustering.rebuilding`.

A duplicate never rejoins by itself. If it did, it would take over the node id the next time that
the real member restarts.

The copy of an only voter is not excluded, because it may have acknowledged writes by itself. See
:mod:`minicloud.clustering.only_voter`.
"""

from __future__ import annotations

from collections.abc import Callable

from msgspec import Struct, field
from twisted.logger import Logger

from minicloud.clustering.foreign_clusters import ForeignClusters
from minicloud.clustering.only_voter import OnlyVoterCheck
from minicloud.node.conditions import NodeCondition
from minicloud.node.control import NodeControl
from minicloud.peer.identity import RemotePeer
from minicloud.raft.progress import Acknowledged
from minicloud.storage.errors import DiskUnavailable, StorageError
from minicloud.storage.storage import Storage
from minicloud.wire.handshake import Introduction

EXCLUDED_RECORD = "excluded"

# How the problem of a folder begins if a leader has contradicted it. Stored records have this text.
CONTRADICTED = "This data folder is a copy with writes that the cluster lacks"

_ADVICE = (
    "It takes no part in the cluster. If {node} runs on another machine, stop this process. "
    "Otherwise, this node sets its data aside and copies it from the others again, "
    "which needs a current member in join_url and a running majority."
)

DUPLICATE_ADVICE = (
    " It stays out of the cluster, also if the other process ends. Stop it. "
    "If this machine is to replace the other one, stop both, move this data directory away, "
    "and start this node with join_url."
)

_log = Logger(namespace="minicloud.identity.presence")  # Users' log filters know this name.


class Exclusion(Struct):
    """The content of ``excluded.record``: why this data folder must stay out of the cluster."""

    problem: str  # The message for the operator.
    cluster_id: str
    # The folder's term and last log index when it was excluded. The record applies only up to that
    # position. ``rebuilding`` cannot read the position of a damaged folder, and records (0, 0), so
    # its record ends once the damage has been repaired.
    position: tuple[int, int]
    # On disk, the field keeps the name that earlier releases used.
    is_duplicate: bool = field(default=False, name="is_twin")


class NodeCloneDetector:
    """Implements CloneDetector. ``process_id`` must be different at each start of a node."""

    def __init__(
        self,
        process_id: str,
        control: NodeControl,
        storage: Storage,
        foreign_clusters: ForeignClusters,
        only_voter: OnlyVoterCheck,
        on_excluded: Callable[[], object],
    ) -> None:
        self._control = control
        self._node = control.node
        self._storage = storage
        self._process_id = process_id
        self._foreign_clusters = foreign_clusters
        self._only_voter = only_voter
        self._advice = " " + _ADVICE.format(node=self._node.node_id)
        self._addresses: tuple[str, str] | None = None
        self._on_excluded = on_excluded
        self.is_duplicate = False
        self.load()

    def load(self) -> None:
        """Restore a recorded exclusion after the node has loaded. Raises StorageError."""
        record = self._storage.read_record(EXCLUDED_RECORD, Exclusion)
        is_same_cluster = record is not None and record.cluster_id == self._storage.identity.cluster_id
        if record is not None and is_same_cluster and self._position <= record.position:
            _log.warn("{problem}", problem=record.problem)
            self.is_duplicate = record.is_duplicate
            self._control.suspend(NodeCondition.COPY, record.problem)

    def announce(self, addresses: tuple[str, str]) -> None:
        """Ask the leader to list these Raft and HTTP addresses. Call it before the node starts."""
        self._addresses = addresses
        self._control.announce(addresses)

    @property
    def is_excluded(self) -> bool:
        """Whether the data folder must be replaced before this node takes part again."""
        return bool(self._control.conditions.problem(NodeCondition.COPY))

    @property
    def may_be_member(self) -> bool:
        """Whether the last committed configuration, or a later one, lists this node.

        It must be listed with its current instance id, or with no instance id.
        """
        raft = self._control.raft
        return any(
            configuration.names_instance(raft.node_id, raft.instance_id)
            for configuration in raft.log.configurations_from(raft.commit_index)
        )

    @property
    def has_been_member(self) -> bool:
        """Whether the log proves that a committed configuration has listed this data folder.

        A leader changes the configuration only after the previous one is committed, and a voter
        begins as a learner. So if this node is listed as a voter, the configuration that added it
        is committed, whatever our commit index says.
        """
        raft = self._control.raft
        configurations = raft.log.configurations_from(raft.commit_index)
        for position, configuration in enumerate(configurations, start=1):
            member = configuration.get(raft.node_id)
            is_committed = position < len(configurations) or raft.configuration_index <= raft.commit_index
            is_listed = member is not None and member.instance_id == raft.instance_id
            if is_listed and (is_committed or configuration.is_voter(raft.node_id)):
                return True
        return False

    @property
    def _position(self) -> tuple[int, int]:
        return self._control.raft.current_term, self._control.raft.log.last_index

    def introduce(self, node_id: str, instance_id: str) -> Introduction:
        is_known = bool(instance_id) and self._control.instance_of(node_id) == instance_id
        acknowledged = self._control.raft.acknowledged_by(node_id) if is_known else Acknowledged()
        return Introduction(self._process_id, self._addresses, acknowledged)

    def check(self, remote: RemotePeer) -> str:
        """The peer reports the last entry that this node has acknowledged to it.

        We stored that entry before we acknowledged it, so an intact data folder always contains it.
        If the entry is missing, the folder is an old copy.
        """
        acknowledged = (
            Acknowledged() if remote.introduction is None else Acknowledged(*remote.introduction.acknowledged)
        )
        term, last_index = self._position
        known = self._foreign_clusters.known
        # A node that has left the peer's cluster has emptied its log on purpose.
        has_left = not known.cluster_id and remote.cluster_id == known.left
        lacks_acknowledged = acknowledged.is_missing_from(term, last_index) and not has_left
        if self._only_voter.applies and not self._control.unusable_folder_reason:
            try:
                return self._only_voter.check(remote, lacks_acknowledged=lacks_acknowledged)
            except StorageError as error:
                self._control.disk_failed(error)
                return "the disk has failed"
        if lacks_acknowledged:
            self.exclude(
                f"This data directory is an old copy: {remote.node_id} saw it acknowledge entry "
                f"{acknowledged.match_index} in term {acknowledged.term}, "
                f"but it ends with entry {last_index} in term {term}."
            )
        return self._control.unusable_folder_reason.removesuffix(self._advice).removesuffix(DUPLICATE_ADVICE)

    def refused_as_copy(self, node_id: str) -> None:
        self.exclude(
            f"This data directory is a copy: {node_id} has a link with another process that uses the same one.",
            is_duplicate=True,
        )

    def refused_as_displaced(self, node_id: str, configuration_index: int, detail: str) -> None:
        """The peer says that the cluster lists our node id with a different data folder.

        A node that has just replaced its folder gets the same rejection from peers that have not
        yet learned of the replacement. So we believe the rejection only if our configuration lists
        this folder, and the peer's configuration is newer than ours.
        """
        raft = self._control.raft
        is_listed = raft.log.configuration.names_instance(raft.node_id, raft.instance_id)
        if not self._control.is_running or not is_listed or configuration_index <= raft.log.configuration_index:
            return
        problem = (
            f"Another machine has taken over the id {raft.node_id}, so this node is no longer a member. Stop it. "
            "To add it again, "
            f'start it with an empty data directory and another node_id. Node {node_id} says: "{detail}".'
        )
        was_displaced = self._control.conditions.problem(NodeCondition.DISPLACED)
        if self._control.claim_removal(configuration_index) or not was_displaced:
            self._control.conditions.set(NodeCondition.DISPLACED, problem, lambda: raft.is_removal_claimed)
            _log.warn("{problem}", problem=problem)

    def exclude(self, reason: str, is_duplicate: bool = False) -> None:
        """Keep this data folder out of the cluster, and record that on disk.

        If the folder was excluded as a copy, a later call can still mark it as a duplicate.
        """
        is_already_excluded = self.is_duplicate if is_duplicate else bool(self._control.unusable_folder_reason)
        if is_already_excluded or not self._control.is_running:
            return
        self.is_duplicate = is_duplicate
        advice = DUPLICATE_ADVICE if is_duplicate else self._advice
        record = Exclusion(reason + advice, self._storage.identity.cluster_id, self._position, is_duplicate)
        _log.warn("{problem}", problem=record.problem)
        self._control.suspend(NodeCondition.COPY, record.problem)
        try:
            self._storage.write_record(EXCLUDED_RECORD, record)
        except DiskUnavailable as error:
            _log.error(
                "after a restart, this node will not remember that its data directory is a copy: {error}", error=error
            )
        except StorageError as error:
            self._control.disk_failed(error)
            return
        self._on_excluded()
