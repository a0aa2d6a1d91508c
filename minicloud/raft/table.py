"""How each role reacts to each message."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, TypeAlias

from minicloud.raft import election, reads, replication
from minicloud.raft.errors import ProtocolViolation
from minicloud.raft.messages import (
    AppendEntries,
    AppendReply,
    Heartbeat,
    HeartbeatReply,
    InstallSnapshot,
    InstallSnapshotReply,
    PreVoteReply,
    PreVoteRequest,
    ReadIndexReply,
    ReadIndexRequest,
    TimeoutNow,
    VoteReply,
    VoteRequest,
)
from minicloud.raft.role import Role
from minicloud.raft.state import State

Reaction: TypeAlias = Callable[[State, str, Any], None]


def ignore(raft: State, sender: str, message: object) -> None: ...


def second_leader(raft: State, sender: str, message: object) -> None:
    """A second leader in our own term would violate Election Safety (paper, figure 3)."""
    raise ProtocolViolation(f"{sender} claims to lead term {raft.current_term}, in which {raft.node_id} leads")


def _row(follower: Reaction, pre_candidate: Reaction, candidate: Reaction, leader: Reaction) -> dict[Role, Reaction]:
    return {
        Role.FOLLOWER: follower,
        Role.PRE_CANDIDATE: pre_candidate,
        Role.CANDIDATE: candidate,
        Role.LEADER: leader,
    }


_vote = election.on_vote_request
_pre_vote = election.on_pre_vote_request
_append = replication.on_append_entries
_heartbeat = replication.on_heartbeat
_install = replication.on_install_snapshot

# fmt: off
# ruff: disable[E501, W505]
_ROWS: dict[type, dict[Role, Reaction]] = {
    # message                    follower            pre-candidate               candidate               leader
    PreVoteRequest:       _row(_pre_vote,          _pre_vote,                  _pre_vote,              _pre_vote),
    PreVoteReply:         _row(ignore,             election.on_pre_vote_reply, ignore,                 ignore),
    VoteRequest:          _row(_vote,              _vote,                      _vote,                  _vote),
    VoteReply:            _row(ignore,             ignore,                     election.on_vote_reply, ignore),
    AppendEntries:        _row(_append,            _append,                    _append,                second_leader),
    AppendReply:          _row(ignore,             ignore,                     ignore,                 replication.on_append_reply),
    Heartbeat:            _row(_heartbeat,         _heartbeat,                 _heartbeat,             second_leader),
    HeartbeatReply:       _row(ignore,             ignore,                     ignore,                 replication.on_heartbeat_reply),
    InstallSnapshot:      _row(_install,           _install,                   _install,               second_leader),
    InstallSnapshotReply: _row(ignore,             ignore,                     ignore,                 replication.on_contact),
    TimeoutNow:           _row(election.on_timeout_now, election.on_timeout_now, ignore,               ignore),
    ReadIndexRequest:     _row(reads.reject,       reads.reject,               reads.reject,           reads.on_request),
    ReadIndexReply:       _row(reads.on_reply,     ignore,                     ignore,                 ignore),
}
# ruff: enable[E501, W505]
# fmt: on

# The reaction of every role to every message of the current term.
REACTIONS: dict[tuple[Role, type], Reaction] = {
    (role, message): reaction for message, row in _ROWS.items() for role, reaction in row.items()
}
