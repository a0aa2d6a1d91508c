"""Work under way outlasts every input that does not concern it. test_timers.py checks the same for timers."""

from __future__ import annotations

from operator import methodcaller

import pytest

from minicloud.raft.core import Raft
from minicloud.raft.messages import (
    AppendEntries,
    AppendReply,
    Heartbeat,
    HeartbeatReply,
    InstallSnapshotReply,
    PreVoteReply,
    PreVoteRequest,
    ReadIndexReply,
    ReadIndexRequest,
    VoteReply,
)
from minicloud.raft.ready import ReadState
from minicloud.raft.role import Role
from tests.unit.raft.events import NO_NEWS, NO_NEWS_FOR_OTHERS, arrives, from_leader
from tests.unit.raft.lone import TERM, Lone, entries, follower, in_role, leader, messages, meta
from tests.unit.raft.network import ELECTION_TICKS, SETTINGS, voters

FIVE = voters("abcde")

FROM_D = [
    arrives(HeartbeatReply(TERM, 0), "d"),
    arrives(InstallSnapshotReply(TERM, 1, 0), "d"),
    arrives(ReadIndexRequest(TERM, 1), "d"),
    arrives(PreVoteRequest(TERM + 1, 9, TERM), "d"),
    arrives(VoteReply(TERM, True), "d"),
    arrives(AppendReply(TERM - 1, True, 3), "d"),
    arrives(AppendReply(TERM, False, 1), "d"),
    methodcaller("snapshot_failed", "d"),
]
"""Events that say nothing about the log of ``d``."""

OF_A_LEADER = [*NO_NEWS_FOR_OTHERS, *FROM_D]


def read_through_the_leader(raft: Raft) -> None:
    raft.read_index(7)
    raft.step("b", ReadIndexReply(TERM, 7, 3))


OF_A_FOLLOWER = [
    *NO_NEWS_FOR_OTHERS,
    *(arrives(message, "b") for message in from_leader(TERM)),
    read_through_the_leader,
    methodcaller("link_lost", "b"),
    methodcaller("snapshot_received", meta(1)),
    methodcaller("step_down"),
    lambda raft: [raft.tick() for _ in range(ELECTION_TICKS)],
]


def test_a_follower_keeps_its_vote() -> None:
    for event in [*OF_A_FOLLOWER, methodcaller("snapshot_received", meta(9))]:
        server = follower(voted_for="b")
        event(server.raft)
        server.flush()
        assert not any(ready.hard_state for ready in server.readies), event


def test_a_leader_that_backs_up_keeps_its_vote_its_transfer_and_its_heartbeats() -> None:
    server = in_role(Role.LEADER, 1, 1)
    server.raft.transfer_leadership("b")
    server.tick(SETTINGS.heartbeat_ticks - 1)
    assert messages(server.step("b", AppendReply(TERM, False, 3, 1, 1)), AppendEntries)
    assert messages(server.tick(), Heartbeat, "c")
    assert (server.raft.voted_for, server.raft.transfer_target) == ("a", "b")


@pytest.mark.parametrize(
    ("role", "grant"), [(Role.PRE_CANDIDATE, PreVoteReply(TERM + 1, True)), (Role.CANDIDATE, VoteReply(TERM, True))]
)
def test_a_campaign_keeps_its_votes(role: Role, grant) -> None:
    for event in NO_NEWS_FOR_OTHERS:
        server = in_role(role, configuration=FIVE)
        server.step("d", grant)
        event(server.raft)
        server.step("e", grant)
        assert server.raft.role is not role, event


def test_a_claim_of_removal_stays() -> None:
    for event in [*NO_NEWS_FOR_OTHERS, methodcaller("link_lost", "b")]:
        server = follower()
        server.raft.removal_claimed(9)
        event(server.raft)
        assert not messages(server.tick(ELECTION_TICKS), PreVoteRequest), event


def test_the_doubt_about_a_leader_whose_link_has_closed_stays() -> None:
    for event in NO_NEWS_FOR_OTHERS:
        server = follower()
        server.raft.link_lost("b")
        event(server.raft)
        server.flush()
        assert server.reply("c", PreVoteRequest(TERM + 1, 1, 1)).granted, event


def test_a_followers_new_entries_are_still_saved_and_not_committed() -> None:
    for event in OF_A_FOLLOWER:
        server = follower()
        server.raft.step("b", AppendEntries(TERM, 1, 1, entries(2, TERM, TERM), 1))
        event(server.raft)
        server.flush()
        assert [batch.entries for batch in server.effects("batches")] == [entries(2, TERM, TERM)], event
        assert server.raft.commit_index == 1, event


def test_entries_that_are_unsaved_when_a_campaign_begins_are_still_saved() -> None:
    server = follower()
    server.raft.step("b", AppendEntries(TERM, 1, 1, entries(2, TERM), 1))
    for _ in range(ELECTION_TICKS):
        server.raft.tick()
    server.step("c", PreVoteReply(TERM + 1, True))
    assert [batch.entries for batch in server.effects("batches")] == [entries(2, TERM)]


def test_a_leaders_new_entries_are_still_saved_and_not_committed() -> None:
    for event in OF_A_LEADER:
        server = leader(configuration=FIVE)
        server.raft.propose([b"x"])
        event(server.raft)
        server.flush()
        assert (server.effects("batches")[-1].entries, server.raft.commit_index) == (entries(3, TERM), 2), event


def test_a_transfer_goes_on() -> None:
    for event in OF_A_LEADER:
        server = leader(configuration=FIVE)
        server.raft.transfer_leadership("b")
        event(server.raft)
        server.flush()
        assert server.raft.transfer_target == "b", event


def test_a_read_still_waits_for_its_confirmation() -> None:
    for event in OF_A_LEADER:
        server = leader(configuration=FIVE)
        server.raft.read_index(7)
        server.flush()
        server.step("e", HeartbeatReply(TERM, 1))
        event(server.raft)
        server.flush()
        assert server.effects("read_states") == [], event
        server.step("d", HeartbeatReply(TERM, 1))
        assert server.effects("read_states") == [ReadState(7, 2)], event


def test_entries_in_flight_are_repeated_neither_earlier_nor_later() -> None:
    for event in [*NO_NEWS, *FROM_D]:
        server = leader(configuration=FIVE)
        server.propose()
        server.tick(SETTINGS.heartbeat_ticks)
        event(server.raft)
        assert not messages(server.flush(), AppendEntries, "d"), event
        ticks = server.ticks_until(lambda sent: messages(sent, AppendEntries, "d"), hearing="bc")
        assert ticks == ELECTION_TICKS - SETTINGS.heartbeat_ticks, event


def probing() -> Lone:
    """Return a leader that has sent ``d`` a probe over a new link."""
    server = leader(configuration=FIVE)
    server.raft.link_up("d")
    server.flush()
    return server


def test_a_probe_still_waits_for_its_reply_and_the_followers_log_is_still_in_doubt() -> None:
    for event in [*OF_A_LEADER, methodcaller("still_arriving", "d"), methodcaller("message_lost", "d")]:
        server = probing()
        event(server.raft)
        assert not messages(server.flush(), AppendEntries, "d"), event
        heartbeats = messages(server.tick(SETTINGS.heartbeat_ticks), Heartbeat, "d")
        assert {heartbeat.commit_index for heartbeat in heartbeats} == {0}, event
