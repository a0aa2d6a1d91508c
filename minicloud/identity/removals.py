"""Remembers the data folders that were removed from the cluster, for :mod:`~.only_voter`.

The log shows a removal only until a snapshot replaces it. So an only voter also records the
removals on disk. Other nodes do not need them, and write nothing.
"""

from __future__ import annotations

from contextlib import suppress

from msgspec import Struct

from minicloud.peer.interface import PeerIdentity
from minicloud.raft.log import RaftLog
from minicloud.storage.errors import DiskUnavailable
from minicloud.storage.storage import Storage

_RECORD = "removals"

MAX_REMOVALS = 100
"""How many of the latest removals are kept, so that the record stays small."""


class RemovalsRecord(Struct, frozen=True):
    """The content of ``removals.record``."""

    members: tuple[PeerIdentity, ...] = ()


class Removals:
    """The removed members that this node knows of. Reading and saving raise StorageError."""

    def __init__(self, storage: Storage) -> None:
        self._storage = storage
        self._saved = storage.read_record(_RECORD, RemovalsRecord) or RemovalsRecord()
        self.members = self._saved.members
        """The node id and the instance id of each, the oldest first."""

    def update(self, log: RaftLog) -> None:
        """Add the removals that a log shows, and drop the members that have returned."""
        listed = [
            (member.node_id, member.instance_id) for each in log.configurations_from(0) for member in each.members
        ]
        removed = [
            (node_id, instance_id)
            for node_id, instance_id in dict.fromkeys((*self.members, *listed))
            if instance_id and not log.configuration.names_instance(node_id, instance_id)
        ]
        self.members = tuple(removed[-MAX_REMOVALS:])

    @property
    def is_saved(self) -> bool:
        """Whether the record on disk is up to date."""
        return self.members == self._saved.members

    def save(self) -> None:
        """Write the record. If the disk is full, the removals still count until a restart."""
        record = RemovalsRecord(self.members)
        with suppress(DiskUnavailable):
            self._storage.write_record(_RECORD, record)
            self._saved = record
