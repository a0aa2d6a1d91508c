"""Inputs of the core, in lists, for tests of what an input must not change."""

from __future__ import annotations

from collections.abc import Callable
from operator import methodcaller

from minicloud.raft.core import Raft
from minicloud.raft.messages import (
    AppendEntries,
    AppendReply,
    Heartbeat,
    HeartbeatReply,
    InstallSnapshotReply,
    Message,
    PreVoteReply,
    PreVoteRequest,
    ReadIndexReply,
    ReadIndexRequest,
    TimeoutNow,
    VoteReply,
    VoteRequest,
)
from minicloud.raft.ready import Ready
from tests.unit.raft.lone import TERM, chunk, entries, meta

Event = Callable[[Raft], object]


def arrives(message: Message, sender: str = "c") -> Event:
    return methodcaller("step", sender, message)


def replies(term: int) -> list[Message]:
    return [
        AppendReply(term, True, 1),
        AppendReply(term, False, 1),
        HeartbeatReply(term, 0),
        InstallSnapshotReply(term, 1, 0),
    ]


def from_leader(term: int) -> list[Message]:
    """Return a heartbeat, appends that are new, outdated and rejected, and snapshots that are new and outdated."""
    return [
        Heartbeat(term, 0),
        AppendEntries(term, 1, 1, entries(2, term), 0),
        AppendEntries(term, 0, 0, (), 0),
        AppendEntries(term, 9, term, (), 0),
        chunk(9, term=term),
        chunk(0, term=term),
    ]


def fail_to_save(raft: Raft) -> None:
    raft.retract(Ready())


def take_snapshot(raft: Raft) -> None:
    if index := raft.last_applied:
        raft.snapshot_taken(meta(index, raft.log.term_at(index)), index - 1)
        raft.compact_log(index - 1)


NO_NEWS: list[Event] = [
    *map(arrives, from_leader(TERM - 1)),
    *map(arrives, replies(TERM - 1)),
    arrives(TimeoutNow(TERM - 1)),
    arrives(VoteRequest(TERM - 1, 9, TERM)),
    arrives(VoteRequest(TERM, 0, 0)),
    arrives(VoteReply(TERM, False)),
    arrives(PreVoteRequest(TERM + 1, 9, TERM)),
    arrives(PreVoteRequest(TERM + 1, 0, 0)),
    arrives(PreVoteReply(TERM, False)),
    arrives(PreVoteReply(TERM + 2, True)),
    arrives(ReadIndexRequest(TERM, 1)),
    arrives(ReadIndexReply(TERM, 1, 1), "b"),
    methodcaller("read_index", 1),
    methodcaller("await_commits"),
    methodcaller("link_up", "b"),
    methodcaller("link_lost", "c"),
    methodcaller("message_lost", "b"),
    methodcaller("snapshot_failed", "b"),
    methodcaller("removal_claimed", 1),
    fail_to_save,
    take_snapshot,
]
"""Events that show neither a live leader, nor a follower that accepts this leader."""

NO_NEWS_FOR_OTHERS = [*NO_NEWS, *map(arrives, replies(TERM)), methodcaller("still_arriving", "c")]
"""The same for a server that does not lead."""
