"""``extent.record``: lets a starting node detect that its newest data has disappeared.

The file records how much data the folder held at some moment: the term and vote, the length of the
log, and the newest snapshot. Checksums cannot detect a loss at the end. If the newest segment is
deleted, or the last records are overwritten with zeros, the rest still looks like a valid, shorter
log.

The file is written when the folder is opened or closed, when the node joins a cluster, when the log
begins a new segment, and when the running node finds its log damaged or its data lost. It is always
written *after* the data that it describes is on disk, so each of its numbers is a lower bound. An
outdated file may therefore miss a loss, but never raises a false alarm. The file is outdated after
a crash.

A copy of the whole folder has its own ``extent.record``, so it starts once it is put back.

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
from minicloud.storage.errors import RECOVER_ADVICE, RESTORE_ADVICE, Damaged
from minicloud.storage.fs.files import Files
from minicloud.storage.hard_state import HARD_STATE_FILE
from minicloud.storage.identity import IDENTITY_FILE, Identity
from minicloud.storage.record_files import RECORD_SUFFIX, read_owner, read_record
from minicloud.storage.snapshots import SNAPSHOT_FOLDER
from minicloud.storage.wal.log_reader import LogContent
from minicloud.storage.wal.segment import is_continued, segment_path

EXTENT_RECORD = "extent"
EXTENT_FILE = EXTENT_RECORD + RECORD_SUFFIX


class Applied(Struct, frozen=True):
    """The last entry that a node had applied when it was last stopped. That entry is committed."""

    index: int = 0
    term: int = 0
    is_final: bool = False  # Whether the node is known never to have applied a later entry.


class Extent(Struct, frozen=True):
    """The content of ``extent.record``: how much data was on disk at one moment."""

    cluster_id: str
    term: int
    voted_for: str
    segment: int  # Number of the newest log segment.
    # How many bytes of that segment were synced. This excludes the empty record that a clean
    # shutdown appends, because that record holds no entries and losing it is harmless.
    segment_bytes: int
    snapshot_index: int  # Index of the last entry that the newest snapshot covers, or 0 if there is no snapshot.
    snapshot_term: int
    applied: Applied = Applied()
    is_lost: bool = False  # Whether the node has halted, because its files were lost or replaced.
    # The newer segments and snapshots that the node then found, and had not written.
    foreign_paths: tuple[str, ...] = ()


def read_any_extent(files: Files) -> tuple[str, Extent | None]:
    """Return the instance id and the extent of a folder without identity.

    Raises as ``read_record``.
    """
    instance_id = read_owner(files, EXTENT_RECORD)
    return instance_id, read_record(files, EXTENT_RECORD, instance_id, Extent)


def check_not_emptied(files: Files) -> None:
    """Raise Damaged if a folder without data was emptied while its node ran."""
    _, extent = read_any_extent(files)
    if extent is not None and extent.is_lost:
        advice = f"{RESTORE_ADVICE}, or delete {files.describe(EXTENT_FILE)} to start without keys"
        raise Damaged(files.describe(IDENTITY_FILE), 0, "it was deleted with all data while the node ran", advice)


def check_no_foreign_data(files: Files, identity: Identity) -> None:
    """Raise Damaged if a file that has halted the node is still there."""
    extent = read_record(files, EXTENT_RECORD, identity.instance_id, Extent)
    for path in () if extent is None else extent.foreign_paths:
        if files.has(path):
            advice = "move that file out of the data directory, or run cloudctl recover to continue with it"
            raise Damaged(files.describe(path), 0, "this node has not written it", advice)


def applied_of(extent: Extent | None, identity: Identity, snapshot: SnapshotMeta | None, log: LogContent) -> Applied:
    """Return ``extent.applied``, as far as it is true of this snapshot and this log.

    After a crash, the record is older than the log.
    """
    if extent is None or extent.cluster_id != identity.cluster_id:
        return Applied()
    applied = extent.applied
    is_in_log = log.holds(applied.index, applied.term) and (snapshot is None or log.continues(snapshot))
    if not is_in_log and (snapshot is None or applied.index > snapshot.index):
        return Applied()
    is_unchanged = (log.segments[-1].number, log.newest.proven) == (extent.segment, extent.segment_bytes)
    return Applied(applied.index, applied.term, applied.is_final and is_unchanged)


def check_extent(
    files: Files, identity: Identity, hard_state: HardState, snapshot: SnapshotMeta | None, log: LogContent
) -> Extent | None:
    """Return the recorded Extent, or None if the folder has no such file yet.

    Raises Damaged if data that was on disk is gone, or a file was replaced by an older one, and
    UnsupportedFormat if a later version wrote the record.
    """
    extent = read_record(files, EXTENT_RECORD, identity.instance_id, Extent)
    if extent is None:
        return None
    try:
        _check_data(files, extent, snapshot, log)
        if extent.cluster_id:
            _check_cluster(files, extent, identity, hard_state, log)
    except Damaged as damage:
        raise damage.advising(RECOVER_ADVICE) from None
    return extent


def _check_data(files: Files, extent: Extent, snapshot: SnapshotMeta | None, log: LogContent) -> None:
    newest, name = log.segments[-1], files.describe(segment_path(extent.segment))
    if newest.number < extent.segment:
        raise Damaged(name, 0, "it is missing")
    if newest.number == extent.segment and newest.size < extent.segment_bytes:
        raise Damaged(name, newest.size, f"its records end here, but {extent.segment_bytes} bytes were written")
    index = extent.snapshot_index
    # A missing snapshot is not a loss if the log still holds all the entries that it covered.
    if index > (0 if snapshot is None else snapshot.index) and not log.holds(index, extent.snapshot_term):
        raise Damaged(files.describe(SNAPSHOT_FOLDER), 0, f"the snapshot at index {index} is missing")
    if snapshot is not None and not log.continues(snapshot):
        return  # The snapshot replaces the log.
    # A second process begins a segment, and may record it, while the first writes to the previous.
    for segment in log.segments[:-1]:
        if extent.segment - 1 <= segment.number <= extent.segment and is_continued(files, segment):
            reason = "the next segment ignores the writes after that byte, so another process has written it"
            raise Damaged(files.describe(segment.path), segment.size, reason)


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
