"""The effects that the Raft state machine asks its driver to carry out."""

from __future__ import annotations

from collections.abc import Sequence

from msgspec import Struct

from minicloud.raft.entries import Batch, Entry, HardState, SnapshotMeta
from minicloud.raft.messages import Envelope, InstallSnapshot


class ReadState(Struct, frozen=True, gc=False):
    """A read that may be served once the store has applied ``read_index`` (thesis, section 6.4)."""

    request_id: int
    read_index: int


class ReceivedChunk(Struct, frozen=True, gc=False):
    """A chunk of a snapshot from the current leader. The driver stores it and responds."""

    sender: str
    message: InstallSnapshot


class Ready(Struct, frozen=True):
    """One set of effects. Either all of the effects need the disk, or none of them do.

    The driver sends, saves and applies in the order of these fields. Then it calls ``advance``, or
    ``retract`` if the disk is full. After ``advance``, it deals with the reads and with
    ``snapshots_wanted``.

    Invariant: a vote or an acknowledgement is sent only after the state that it reports is on disk.
    AppendEntries may be sent earlier, so the leader and its followers save in parallel (thesis,
    section 10.2.1).
    """

    messages_before_sync: Sequence[Envelope] = ()
    hard_state: HardState | None = None  # The term and vote to save; None if unchanged.
    # A received snapshot that must now replace the log. This is the snapshot that the driver
    # reported with ``Raft.snapshot_received``.
    snapshot: SnapshotMeta | None = None
    # Entries to save. Any entries on disk at the same or later indexes are removed first.
    batches: Sequence[Batch] = ()
    messages_after_sync: Sequence[Envelope] = ()
    committed: Sequence[Entry] = ()  # Entries to apply, in order. All of them are on disk already.
    read_states: Sequence[ReadState] = ()
    # Ids of reads that will not be confirmed. The driver requests them again with a new id.
    reads_aborted: Sequence[int] = ()
    chunks: Sequence[ReceivedChunk] = ()
    # Followers that need entries which the leader has compacted. The driver sends each of them the
    # newest snapshot.
    snapshots_wanted: Sequence[str] = ()
