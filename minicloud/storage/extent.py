"""``extent.record``: lets a starting node detect that its newest data has disappeared.

The file records how much data the folder held at some moment: the term and vote, the length of the
log, and the newest snapshot. Checksums cannot detect a loss at the end. If the newest segment is
deleted, or the last records are overwritten with zeros, the rest still looks like a valid, shorter
log.

The file is written when the folder is opened or closed, when the node joins a cluster, and when the
log begins a new segment. It is always written *after* the data that it describes is on disk, so
each of its numbers is a lower bound. An outdated file may therefore miss a loss, but never raises a
false alarm. The file is outdated after a crash, and after minicloud 0.2, which does not update it,
has run on the folder.

So a node cannot notice these losses by itself:

- The end of the newest segment is damaged after a crash or a power loss. That looks like a torn
  write.
- After a crash or a power loss, ``hard_state`` is replaced by an older copy, which was made since
  the node last started, and the log has no entry from a later term.
- The same happens after a clean stop, but the disk was too full to update this file.
- This file is lost, too, or the whole folder is replaced by an older copy.
"""

from __future__ import annotations

from msgspec import Struct

from minicloud.raft.entries import EntryKind, HardState, SnapshotMeta
from minicloud.storage.errors import Damaged
from minicloud.storage.fs.files import Files
from minicloud.storage.hard_state import HARD_STATE_FILE
from minicloud.storage.identity import IDENTITY_FILE, Identity
from minicloud.storage.record_files import read_record
from minicloud.storage.snapshots import SNAPSHOT_FOLDER
from minicloud.storage.wal.log_reader import LogContent
from minicloud.storage.wal.segment import segment_path

EXTENT_RECORD = "extent"


class Extent(Struct, frozen=True):
    """The content of ``extent.record``: how much data was on disk at one moment."""

    cluster_id: str
    term: int
    voted_for: str
    segment: int
    """Number of the newest log segment."""
    segment_bytes: int
    """How many bytes of that segment were synced.

    This excludes the empty record that a clean shutdown appends, because that record holds no
    entries and losing it is harmless.
    """
    snapshot_index: int
    """Index of the last entry that the newest snapshot covers, or 0 if there is no snapshot."""
    snapshot_term: int


def check_extent(
    files: Files, identity: Identity, hard_state: HardState, snapshot: SnapshotMeta | None, log: LogContent
) -> Extent | None:
    """Check that the folder still holds all the data that ``extent.record`` describes.

    Return the recorded Extent, or None if the folder has no such file yet.

    Raises:
        Damaged: data that was on disk is gone, or a file was replaced by an older one.
        UnsupportedFormat: a later version wrote the record.
    """
    extent = read_record(files, EXTENT_RECORD, identity.instance_id, Extent)
    if extent is None:
        return None
    newest, name = log.segments[-1], files.describe(segment_path(extent.segment))
    if newest.number < extent.segment:
        raise Damaged(name, 0, "it is missing")
    if newest.number == extent.segment and newest.size < extent.segment_bytes:
        raise Damaged(name, newest.size, f"its records end here, but {extent.segment_bytes} bytes were written")
    index = extent.snapshot_index
    # A missing snapshot is not a loss if the log still holds all the entries that it covered.
    if index > (0 if snapshot is None else snapshot.index) and not log.holds(index, extent.snapshot_term):
        raise Damaged(files.describe(SNAPSHOT_FOLDER), 0, f"the snapshot at index {index} is missing")
    if extent.cluster_id:
        _check_cluster(files, extent, identity, hard_state, log)
    return extent


def _check_cluster(files: Files, extent: Extent, identity: Identity, hard_state: HardState, log: LogContent) -> None:
    """Check that the identity and the vote on disk are not older than ``extent`` says.

    A node may leave a cluster that has stored no data, and then starts again in term 0. So the term
    and vote are compared only if the node is still in the recorded cluster.
    """
    if not identity.cluster_id and any(entry.kind is EntryKind.COMMAND for entry in log.entries):
        raise Damaged(
            files.describe(IDENTITY_FILE), 0, f"it is from before the node joined cluster {extent.cluster_id}"
        )
    if identity.cluster_id != extent.cluster_id or hard_state.current_term > extent.term:
        return
    if hard_state.current_term < extent.term or extent.voted_for not in ("", hard_state.voted_for):
        raise Damaged(files.describe(HARD_STATE_FILE), 0, f"it is older than the one written in term {extent.term}")
