"""What the core knows of its own state and that of its peers. Readiness and the operator's changes depend on it."""

from __future__ import annotations

import pytest

from minicloud.raft.messages import AppendEntries, Heartbeat, HeartbeatReply, VoteRequest
from minicloud.raft.role import Role
from tests.unit.raft.lone import TERM, Lone, chunk, entries, follower, in_role, leader
from tests.unit.raft.network import ELECTION_TICKS, LONG_ELECTION_TICKS

ANNOUNCEMENT_TICKS = 4 * LONG_ELECTION_TICKS


def test_a_member_is_healthy_only_after_a_recent_reply() -> None:
    server = in_role(Role.LEADER)
    assert [server.raft.is_healthy(node_id) for node_id in "abcz"] == [True, None, None, False]
    server.step("b", HeartbeatReply(TERM, 0))
    server.tick(ELECTION_TICKS - 1)
    assert [server.raft.is_healthy(node_id) for node_id in "abc"] == [True, True, None]
    server.tick(hearing="b")
    assert [server.raft.is_healthy(node_id) for node_id in "abc"] == [True, True, False]


def test_a_server_knows_whether_it_has_had_a_leader_and_how_long_ago() -> None:
    assert not in_role(Role.CANDIDATE).raft.has_heard_leader
    for server, elapsed in ((follower(), 3), (leader(), 0)):
        assert (server.raft.has_heard_leader, server.raft.leader_elapsed) == (True, 0)
        server.tick(3)
        assert server.raft.leader_elapsed == elapsed


def test_a_granted_vote_is_no_contact_with_a_leader() -> None:
    """The candidate may lose, so the server's data is as old as before."""
    server = Lone()
    server.tick(3)
    assert server.reply("b", VoteRequest(TERM + 1, 1, 1)).granted
    assert (server.raft.has_heard_leader, server.raft.leader_elapsed) == (False, 3)


def test_a_new_leader_has_caught_up_when_it_has_applied_its_no_op() -> None:
    """Paper, section 8."""
    server = in_role(Role.LEADER, 1, 1)
    server.propose()
    assert server.raft.catch_up_index == 4


def test_a_follower_does_not_know_how_far_to_catch_up_without_a_leader_that_has_announced_a_commit() -> None:
    server = follower(1, commit_index=0)
    assert server.raft.catch_up_index is None
    server.step("b", Heartbeat(TERM, 1))
    assert server.raft.catch_up_index == 1
    server.ticks_until_pre_vote()
    assert server.raft.catch_up_index is None


@pytest.mark.parametrize(
    "message", [AppendEntries(TERM, 1, 1, entries(2, TERM), 9), AppendEntries(TERM, 20, TERM, (), 9), chunk(9)]
)
def test_a_follower_must_catch_up_with_commits_that_it_has_only_heard_of(message) -> None:
    """A heartbeat names only what the follower has, so it does not lower the goal."""
    server = follower()
    server.step("b", message)
    server.step("b", Heartbeat(TERM, 1))
    assert server.raft.catch_up_index == 9


@pytest.mark.parametrize("renewal", [AppendEntries(TERM, 1, 1, (), 9), chunk(7)])
def test_an_announced_commit_expires_unless_it_is_renewed(renewal) -> None:
    """A faulty peer could announce an index that the log never reaches."""
    server = follower(1)
    server.step("b", AppendEntries(TERM, 1, 1, (), 9))
    server.tick(3)
    server.step("b", renewal)
    for _ in range(ANNOUNCEMENT_TICKS):
        server.step("b", Heartbeat(TERM, 0))
        assert server.raft.catch_up_index == 9
        server.tick()
    assert server.raft.catch_up_index == 1
