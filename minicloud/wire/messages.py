"""Messages between peers, one JSON line each. See minicloud.raft.messages for their meaning.

Each message class has a mirror struct in message_lines; ``type`` names the class. A line with impossible values is rejected
here, and the link is closed. ``raft`` does only the checks that need its state, see ProtocolViolation.
"""

from __future__ import annotations

from collections.abc import Callable
from operator import attrgetter
from typing import Any, TypeVar

import attrs
import msgspec
from msgspec import Raw

from minicloud.raft import messages as raft
from minicloud.raft.messages import Message
from minicloud.wire import message_lines as lines
from minicloud.wire.entries import decode_entries, encode_entries
from minicloud.wire.errors import WireError
from minicloud.wire.fields import ENCODER, TaggedLine, decode_line
from minicloud.wire.limits import MAX_LINE_BYTES
from minicloud.wire.members import meta_line, read_meta

_DECODER: msgspec.json.Decoder[lines.MessageLine] = msgspec.json.Decoder(lines.MessageLine)

M = TypeVar("M")


def encode_message(message: Message) -> bytes:
    """Return the message as a line, without the newline. Entries that are already encoded are not encoded again."""
    encoded = ENCODER.encode(_TO_LINE[type(message)](message))
    assert len(encoded) <= MAX_LINE_BYTES, f"the receiver would reject a line of {len(encoded)} bytes"
    return encoded


def decode_message(line: bytes | memoryview) -> Message:
    """Decode a line without its newline.

    An AppendEntries keeps the received bytes of its entries in ``encoded``, so that the follower need not encode them for its log.

    Raises:
        WireError: the line is invalid.
    """
    decoded = decode_line(_DECODER, line, MAX_LINE_BYTES, "message")
    message: Message = _FROM_LINE[type(decoded)](decoded)
    return message


def _append_line(message: raft.AppendEntries) -> lines.AppendEntriesLine:
    return lines.AppendEntriesLine(
        message.term,
        message.prev_log_index,
        message.prev_log_term,
        message.commit_index,
        message.round,
        Raw(message.encoded or encode_entries(message.entries)) if message.entries else lines.NO_ENTRIES,
    )


def _read_append(line: lines.AppendEntriesLine) -> raft.AppendEntries:
    """Return the message; reject entries that cannot follow each other in one log (paper, section 5.3)."""
    encoded = bytes(line.entries)  # a copy, because the raw slice would keep the whole line in memory
    if encoded == b"[]":
        return raft.AppendEntries(line.term, line.prev_log_index, line.prev_log_term, (), line.commit_index, line.round)
    entries = decode_entries(encoded)
    last_index = line.prev_log_index
    last_term = line.prev_log_term
    for entry in entries:
        if entry.index != last_index + 1:
            raise WireError(f"append_entries: entry {entry.index} comes after {last_index}")
        if entry.term < last_term:
            raise WireError(f"append_entries: entry {entry.index} goes back from term {last_term} to {entry.term}")
        last_index = entry.index
        last_term = entry.term
    if last_term > line.term:
        raise WireError(f"append_entries: a leader of term {line.term} with an entry of term {last_term}")
    return raft.AppendEntries(
        line.term, line.prev_log_index, line.prev_log_term, entries, line.commit_index, line.round, encoded
    )


def _install_line(message: raft.InstallSnapshot) -> lines.InstallSnapshotLine:
    return lines.InstallSnapshotLine(
        message.term, meta_line(message.snapshot), message.offset, message.total_bytes, message.data
    )


def _read_install(line: lines.InstallSnapshotLine) -> raft.InstallSnapshot:
    return raft.InstallSnapshot(line.term, read_meta(line.snapshot), line.offset, line.data, line.total_bytes)


_TO_LINE: dict[type, Callable[[Any], TaggedLine]] = {
    raft.AppendEntries: _append_line,
    raft.InstallSnapshot: _install_line,
}
_FROM_LINE: dict[type, Callable[[Any], Any]] = {
    lines.AppendEntriesLine: _read_append,
    lines.InstallSnapshotLine: _read_install,
}


def _copier(source: type, target: Callable[..., M]) -> Callable[[Any], M]:
    """Return a function that converts a ``source`` to a ``target``. Both have the same fields in the same order."""
    names = [field.name for field in (attrs.fields(source) if attrs.has(source) else msgspec.structs.fields(source))]
    if len(names) == 1:
        only = attrgetter(names[0])
        return lambda value: target(only(value))
    all_of = attrgetter(*names)
    return lambda value: target(*all_of(value))


for _message_type, _line_type in (
    (raft.PreVoteRequest, lines.PreVoteRequestLine),
    (raft.PreVoteReply, lines.PreVoteReplyLine),
    (raft.VoteRequest, lines.VoteRequestLine),
    (raft.VoteReply, lines.VoteReplyLine),
    (raft.AppendReply, lines.AppendReplyLine),
    (raft.Heartbeat, lines.HeartbeatLine),
    (raft.HeartbeatReply, lines.HeartbeatReplyLine),
    (raft.InstallSnapshotReply, lines.InstallSnapshotReplyLine),
    (raft.TimeoutNow, lines.TimeoutNowLine),
    (raft.ReadIndexRequest, lines.ReadIndexRequestLine),
    (raft.ReadIndexReply, lines.ReadIndexReplyLine),
):
    _TO_LINE[_message_type] = _copier(_message_type, _line_type)
    _FROM_LINE[_line_type] = _copier(_line_type, _message_type)
