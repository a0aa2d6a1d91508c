"""One struct for each kind of message. :mod:`minicloud.wire.messages` encodes and decodes them.

The fields have the same order as in the mirrored class, except that large data comes last. ``__post_init__`` checks the rules that
involve several fields.
"""

from __future__ import annotations

from typing import Annotated, TypeAlias

from msgspec import Meta, Raw

from minicloud.wire.fields import Count, Positive, TaggedLine
from minicloud.wire.limits import MAX_CHUNK_BYTES
from minicloud.wire.members import SnapshotMetaLine

NO_ENTRIES = Raw(b"[]")


def _check_log_position(index: int, term: int, sender_term: int) -> None:
    """Check a log position. Its term must be 0 if and only if its index is 0, and must not exceed the sender's term."""
    if (index == 0) != (term == 0):
        raise ValueError(f"a log position has index {index} and term {term}; if one is 0, the other must be 0, too")
    if term > sender_term:
        raise ValueError(f"a log position of term {term} in a message of term {sender_term}")


class _CandidateLine(TaggedLine, frozen=True):
    """The fields that pre-vote and vote requests share."""

    term: Positive
    last_log_index: Count
    last_log_term: Count

    def __post_init__(self) -> None:
        """Check the end of the sender's log."""
        _check_log_position(self.last_log_index, self.last_log_term, self.term)


class PreVoteRequestLine(_CandidateLine, frozen=True, tag="pre_vote_request"):
    """Mirror of PreVoteRequest."""


class PreVoteReplyLine(TaggedLine, frozen=True, tag="pre_vote_reply"):
    """Mirror of PreVoteReply."""

    term: Count
    granted: bool


class VoteRequestLine(_CandidateLine, frozen=True, tag="vote_request"):
    """Mirror of VoteRequest."""

    transfer: bool = False


class VoteReplyLine(TaggedLine, frozen=True, tag="vote_reply"):
    """Mirror of VoteReply."""

    term: Count
    granted: bool


class AppendEntriesLine(TaggedLine, frozen=True, tag="append_entries"):
    """Mirror of AppendEntries."""

    term: Positive
    prev_log_index: Count
    prev_log_term: Count
    commit_index: Count
    round: Count = 0
    entries: Raw = NO_ENTRIES
    """The encoded entries. They are decoded separately; the log stores these bytes."""

    def __post_init__(self) -> None:
        """Check ``prev_log_index`` and ``prev_log_term``."""
        _check_log_position(self.prev_log_index, self.prev_log_term, self.term)


class AppendReplyLine(TaggedLine, frozen=True, tag="append_reply"):
    """Mirror of AppendReply."""

    term: Count
    success: bool
    match_index: Count
    hint_index: Count = 0
    hint_term: Count = 0
    round: Count = 0


class HeartbeatLine(TaggedLine, frozen=True, tag="heartbeat"):
    """Mirror of Heartbeat."""

    term: Positive
    commit_index: Count
    round: Count = 0


class HeartbeatReplyLine(TaggedLine, frozen=True, tag="heartbeat_reply"):
    """Mirror of HeartbeatReply."""

    term: Count
    round: Count


class InstallSnapshotLine(TaggedLine, frozen=True, tag="install_snapshot"):
    """Mirror of InstallSnapshot. ``data`` is base64."""

    term: Positive
    snapshot: SnapshotMetaLine
    offset: Count
    total_bytes: Positive
    data: Annotated[bytes, Meta(max_length=MAX_CHUNK_BYTES)]

    def __post_init__(self) -> None:
        """Reject a chunk beyond the end of its snapshot, and a snapshot with a higher term than the leader."""
        if self.offset + len(self.data) > self.total_bytes:
            raise ValueError(
                f"a chunk ends at byte {self.offset + len(self.data)}, but the snapshot has {self.total_bytes}"
            )
        if self.snapshot.term > self.term:
            raise ValueError(f"a snapshot of term {self.snapshot.term} in a message of term {self.term}")


class InstallSnapshotReplyLine(TaggedLine, frozen=True, tag="install_snapshot_reply"):
    """Mirror of InstallSnapshotReply."""

    term: Count
    snapshot_index: Count
    next_offset: Count


class TimeoutNowLine(TaggedLine, frozen=True, tag="timeout_now"):
    """Mirror of TimeoutNow."""

    term: Positive


class ReadIndexRequestLine(TaggedLine, frozen=True, tag="read_index_request"):
    """Mirror of ReadIndexRequest."""

    term: Count
    request_id: Count


class ReadIndexReplyLine(TaggedLine, frozen=True, tag="read_index_reply"):
    """Mirror of ReadIndexReply."""

    term: Count
    request_id: Count
    read_index: Count


MessageLine: TypeAlias = (
    PreVoteRequestLine
    | PreVoteReplyLine
    | VoteRequestLine
    | VoteReplyLine
    | AppendEntriesLine
    | AppendReplyLine
    | HeartbeatLine
    | HeartbeatReplyLine
    | InstallSnapshotLine
    | InstallSnapshotReplyLine
    | TimeoutNowLine
    | ReadIndexRequestLine
    | ReadIndexReplyLine
)
