"""Log entries, the persistent term and vote, and the description of a snapshot."""

from __future__ import annotations

import enum
from collections.abc import Sequence
from typing import Any

from attrs import frozen
from msgspec import Struct

from minicloud.raft.configuration import Configuration


class EntryKind(enum.Enum):
    COMMAND = "command"  # ``data`` is a command for the state machine, opaque to consensus.
    NO_OP = "no_op"  # Appended by a new leader, so that entries of earlier terms can commit (paper, section 8).
    # ``configuration`` is in force as soon as the entry is in the log, committed or not (thesis,
    # section 4.1).
    CONFIGURATION = "configuration"


class Entry(Struct, frozen=True, gc=False, omit_defaults=True):
    """Two entries with the same index and term are identical (Log Matching)."""

    term: int  # Term of the leader that created it, from 1. Never decreases along a log.
    index: int  # Position in the log, from 1, without gaps.
    # The command if ``kind`` is COMMAND, otherwise None. This package only calls ``len`` on it, to
    # get its size in bytes.
    data: Any = None
    kind: EntryKind = EntryKind.COMMAND
    configuration: Configuration | None = None  # The new configuration if ``kind`` is CONFIGURATION, otherwise None.


class Batch(Struct, frozen=True, gc=False):
    """Consecutive log entries that are sent or stored together."""

    entries: Sequence[Entry]
    # The entries as they are sent and stored. Empty if they are not encoded yet; they are then
    # encoded when needed.
    encoded: bytes = b""
    size_bytes: int = 0  # Sum of ``log.entry_bytes`` over the entries.


@frozen
class HardState:
    """The state that must be on stable storage before a server responds (paper, figure 2)."""

    current_term: int = 0  # Latest term seen, from 0. Never decreases.
    # The node that this server voted for in ``current_term``, or empty. Set at most once a term.
    voted_for: str = ""


@frozen
class SnapshotMeta:
    """A snapshot replaces the log up to and including ``index`` (paper, section 7)."""

    index: int  # The last entry that the snapshot covers.
    term: int
    configuration: Configuration  # The newest configuration at or before ``index``.
    # Log index at which ``configuration`` took effect, usually the index of its entry. A cluster
    # created from a backup or by recovery has no entry for its first configuration.
    configuration_index: int
    term_jumps: tuple[tuple[int, int], ...] = ()  # Those of ``RaftLog.term_jumps`` up to ``index``.
