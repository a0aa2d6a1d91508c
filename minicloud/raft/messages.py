"""The messages between peers, one frozen class each. The frequent ones are Structs, which are faster to create.

Messages do not name their sender: the authenticated link does. ``term`` is the sender's ``current_term``, except in the two
pre-vote messages.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TypeAlias

from attrs import frozen
from msgspec import Struct

from minicloud.raft.entries import Entry, SnapshotMeta


@frozen
class PreVoteRequest:
    """Asks whether the receiver would vote for the sender in a new term (thesis, section 9.6)."""

    term: int
    """The term that the sender would start, one above its own. The receiver does not adopt it."""
    last_log_index: int
    last_log_term: int


@frozen
class PreVoteReply:
    """Response to a PreVoteRequest. It is not a vote: the server may still vote for another candidate."""

    term: int
    """If granted, the requested term; otherwise the sender's ``current_term``."""
    granted: bool


@frozen
class VoteRequest:
    """RequestVote RPC (paper, figure 2)."""

    term: int
    last_log_index: int
    last_log_term: int
    transfer: bool = False
    """Whether the leader asked for this election. If so, voters may grant the vote although they still hear from the leader (thesis,
    section 4.2.3)."""


@frozen
class VoteReply:
    """Response to a VoteRequest."""

    term: int
    granted: bool


class AppendEntries(Struct, frozen=True, gc=False):
    """AppendEntries RPC (paper, figure 2). Without entries, it only checks whether the logs agree."""

    term: int
    prev_log_index: int
    prev_log_term: int
    entries: Sequence[Entry]
    commit_index: int
    """The leader's commit index. The follower caps it at ``prev_log_index + len(entries)``."""
    round: int = 0
    """The leader's newest ReadIndex round, see Heartbeat."""
    encoded: bytes = b""
    """``entries`` as they are sent and stored. Empty if they are not encoded yet."""


class AppendReply(Struct, frozen=True, gc=False):
    """Response to AppendEntries. It also tells the leader that a snapshot was installed or is not needed."""

    term: int
    success: bool
    match_index: int
    """On success: the follower's log is on disk and matches the leader's up to this index. On failure: the rejected
    ``prev_log_index``."""
    hint_index: int = 0
    """On failure: the largest index at which the two logs may still agree (paper, section 5.3, fast backup)."""
    hint_term: int = 0
    """On failure: the term of the follower's entry at ``hint_index``."""
    round: int = 0
    """``round`` of the AppendEntries."""


class Heartbeat(Struct, frozen=True, gc=False):
    """Tells a follower that the leader is alive. Separate from AppendEntries, so that it works before the logs agree."""

    term: int
    commit_index: int
    """The leader's commit index, capped at this follower's ``match_index``. It is 0 while ``Progress.may_lack_entries`` is set."""
    round: int = 0
    """The leader's newest ReadIndex round (thesis, section 6.4). If a majority echoes it, there was no newer leader when the
    round began."""


class HeartbeatReply(Struct, frozen=True, gc=False):
    """Response to a Heartbeat."""

    term: int
    round: int


@frozen
class InstallSnapshot:
    """InstallSnapshot RPC: one chunk of a snapshot (paper, figure 13)."""

    term: int
    snapshot: SnapshotMeta
    offset: int
    """Position of ``data`` in the snapshot, in bytes."""
    data: bytes
    total_bytes: int
    """Size of the whole snapshot, in bytes. The last chunk ends there."""


@frozen
class InstallSnapshotReply:
    """Response to InstallSnapshot."""

    term: int
    snapshot_index: int
    """``snapshot.index`` of the InstallSnapshot."""
    next_offset: int
    """Position of the next byte that the receiver needs: the sender continues there."""


@frozen
class TimeoutNow:
    """Tells the receiver to start an election at once: the sender hands over its leadership (thesis, section 3.10)."""

    term: int


@frozen
class ReadIndexRequest:
    """Asks the leader for the index that the follower's store must reach before serving a read (thesis, section 6.4)."""

    term: int
    request_id: int
    """Chosen by the follower, which never reuses an id while it runs."""


@frozen
class ReadIndexReply:
    """Response to a ReadIndexRequest. The leader responds after confirming its leadership. Other servers reject at once."""

    term: int
    request_id: int
    read_index: int
    """The leader's commit index at some time after the request arrived; 0 if the sender does not lead."""


Message: TypeAlias = (
    PreVoteRequest
    | PreVoteReply
    | VoteRequest
    | VoteReply
    | AppendEntries
    | AppendReply
    | Heartbeat
    | HeartbeatReply
    | InstallSnapshot
    | InstallSnapshotReply
    | TimeoutNow
    | ReadIndexRequest
    | ReadIndexReply
)


class Envelope(Struct, frozen=True, gc=False):
    """A message and its receiver."""

    to: str
    """Node id of the receiver."""
    message: Message
