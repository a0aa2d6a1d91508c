"""``extent.record``: how far the data in the folder has reached, so that a start notices if the newest data is gone.

Checksums cannot show that: without its newest segment, or with zeros in place of its last records, a log is only a shorter log.

The record is written when the folder is opened or closed, when it gets a cluster, and when the log begins a new segment. It is
always written *after* the data that it describes is on disk, and each of its numbers is a lower bound. So an outdated record
detects less, but never raises a false alarm. It is outdated after a crash, and after minicloud 0.2 has run on the folder.
"""

from __future__ import annotations

from msgspec import Struct

from minicloud.raft.entries import EntryKind, HardState, SnapshotMeta
from minicloud.storage.errors import Damaged
from minicloud.storage.files import Files
from minicloud.storage.hard_state import HARD_STATE_FILE
from minicloud.storage.identity import IDENTITY_FILE, Identity
from minicloud.storage.log_reader import LogContent
from minicloud.storage.records import read_record
from minicloud.storage.segment import segment_path
from minicloud.storage.snapshots import SNAPSHOT_FOLDER

EXTENT_RECORD = "extent"


class Extent(Struct, frozen=True):
    """What was on disk at one moment."""

    cluster_id: str
    term: int
    voted_for: str
    segment: int
    """Number of the newest log segment."""
    segment_bytes: int
    """How much of that segment was synced. A mark at its end is not counted: no entry is lost with it."""
    snapshot_index: int
    """Of the newest snapshot; 0 without one."""
    snapshot_term: int


def check_extent(
    files: Files, identity: Identity, hard_state: HardState, snapshot: SnapshotMeta | None, log: LogContent
) -> Extent | None:
    """Check that the folder holds at least what its record says. Return the record, or None if the folder has none yet.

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
    # Nothing is lost with a snapshot whose entries are all still in the log.
    if index > (0 if snapshot is None else snapshot.index) and not log.holds(index, extent.snapshot_term):
        raise Damaged(files.describe(SNAPSHOT_FOLDER), 0, f"the snapshot at index {index} is missing")
    if extent.cluster_id:
        _check_cluster(files, extent, identity, hard_state, log)
    return extent


def _check_cluster(files: Files, extent: Extent, identity: Identity, hard_state: HardState, log: LogContent) -> None:
    """Check the identity and the vote. A node may have left a cluster that stored nothing; it then begins again in term 0."""
    if not identity.cluster_id and any(entry.kind is EntryKind.COMMAND for entry in log.entries):
        raise Damaged(
            files.describe(IDENTITY_FILE), 0, f"it is from before the node joined cluster {extent.cluster_id}"
        )
    if identity.cluster_id != extent.cluster_id or hard_state.current_term > extent.term:
        return
    if hard_state.current_term < extent.term or extent.voted_for not in ("", hard_state.voted_for):
        raise Damaged(files.describe(HARD_STATE_FILE), 0, f"it is older than the one written in term {extent.term}")
