"""The messages and timers of ReadIndex (thesis, section 6.4). test_reads.py has whole clusters."""

from __future__ import annotations

import pytest

from minicloud.raft.errors import ProtocolViolation
from minicloud.raft.messages import (
    AppendEntries,
    AppendReply,
    Envelope,
    Heartbeat,
    HeartbeatReply,
    InstallSnapshotReply,
    ReadIndexReply,
    ReadIndexRequest,
)
from minicloud.raft.reads import AWAITING_TICKS, NO_READ
from minicloud.raft.ready import ReadState
from minicloud.raft.role import Role
from tests.unit.raft.lone import ABC, TERM, Lone, follower, in_role, leader, messages, receivers
from tests.unit.raft.network import ELECTION_TICKS, learner, voters


def read(server: Lone, request_id: int = 7) -> list[Envelope]:
    assert server.raft.read_index(request_id)
    return server.flush()


def test_only_a_majority_of_voters_that_echo_the_round_confirms_a_read() -> None:
    server = leader(configuration=voters("abcde").with_member(learner("l")))
    assert read(server) == [Envelope(voter, Heartbeat(TERM, 2, round=1)) for voter in "bcde"]
    for sender in "bblz":
        server.step(sender, HeartbeatReply(TERM, 1))
    for earlier in (HeartbeatReply(TERM, 0), AppendReply(TERM, True, 2), InstallSnapshotReply(TERM, 1, 1)):
        server.step("c", earlier)
    server.step("b", HeartbeatReply(TERM, 0))
    assert server.effects("read_states") == []
    server.step("c", AppendReply(TERM, False, 2, round=1))
    assert server.effects("read_states") == [ReadState(7, 2)]


def test_the_only_voter_confirms_a_read_without_its_learner() -> None:
    server = leader(configuration=voters("a").with_member(learner("l")))
    assert read(server) == []
    assert server.effects("read_states") == [ReadState(7, 2)]


def test_a_late_echo_of_an_earlier_round_confirms_no_later_read() -> None:
    """Another leader may have been elected between the two rounds."""
    server = leader(configuration=voters("abcde"))
    read(server)
    for voter in "bc":
        server.step(voter, HeartbeatReply(TERM, 1))
    read(server, 8)
    server.step("d", HeartbeatReply(TERM, 1))
    server.step("b", HeartbeatReply(TERM, 2))
    assert server.effects("read_states") == [ReadState(7, 2)]


@pytest.mark.parametrize("reader", ["b", "l"], ids=["follower", "learner"])
def test_a_read_that_arrives_during_a_round_waits_for_the_next_round(reader: str) -> None:
    """The echoes may be older than the read. Another leader may have committed a write since they were sent."""
    server = leader(configuration=voters("abcde").with_member(learner("l")))
    read(server)
    sent = server.step("c", HeartbeatReply(TERM, 1))
    sent += server.step(reader, ReadIndexRequest(TERM, 8))
    sent += server.step("d", HeartbeatReply(TERM, 1))
    assert server.effects("read_states") == [ReadState(7, 2)]
    sent += server.step("c", HeartbeatReply(TERM, 2))
    assert messages(sent, ReadIndexReply) == []
    assert server.step("d", HeartbeatReply(TERM, 2)) == [Envelope(reader, ReadIndexReply(TERM, 8, 2))]


def test_a_read_gets_the_commit_index_from_the_start_of_its_round() -> None:
    """A lower index could miss a write. A higher one would wait for writes that do not concern the read."""
    server = leader()
    server.propose(1, 1)
    server.raft.step("b", AppendReply(TERM, True, 3))
    read(server)
    server.acknowledge("b")
    server.step("b", HeartbeatReply(TERM, 1))
    assert server.effects("read_states") == [ReadState(7, 3)]


@pytest.mark.parametrize(("node_ids", "echoing"), [("abc", ""), ("abcde", "cd")])
def test_a_followers_read_gets_the_commit_index_even_if_it_is_not_applied_yet(node_ids: str, echoing: str) -> None:
    server = leader(configuration=voters(node_ids))
    server.propose(1, 1)
    for voter in node_ids[2:]:
        server.raft.step(voter, AppendReply(TERM, True, 3))
    sent = server.step("b", ReadIndexRequest(TERM, 7))
    for voter in echoing:
        sent += server.step(voter, HeartbeatReply(TERM, 1))
    assert messages(sent, ReadIndexReply, "b") == [ReadIndexReply(TERM, 7, 3)]
    assert server.effects("read_states") == []


def test_an_echo_of_a_round_that_has_not_begun_violates_the_protocol() -> None:
    with pytest.raises(ProtocolViolation, match="b echoes round 1"):
        leader().step("b", HeartbeatReply(TERM, 1))


def test_a_stale_leader_gets_no_echo() -> None:
    server = follower()
    assert server.reply("c", Heartbeat(TERM - 1, 0, round=3)) == HeartbeatReply(TERM, 0)
    assert server.reply("c", AppendEntries(TERM - 1, 1, 1, (), 0, round=3)) == AppendReply(TERM, False, 1)


@pytest.mark.parametrize(("is_open", "asked"), [(True, "c"), (False, "")])
def test_a_tick_asks_the_skipped_voters_only_if_the_round_is_still_open(is_open: bool, asked: str) -> None:
    server = leader(configuration=ABC.with_member(learner("l")), heartbeat_ticks=5)
    read(server)
    server.step("b", HeartbeatReply(TERM, 1))
    if is_open:
        assert receivers(read(server, 8)) == "b"
    assert receivers(server.tick()) == asked
    assert server.tick() == []


def test_a_leader_that_is_elected_again_begins_new_rounds_without_its_old_reads() -> None:
    server = leader(configuration=voters("abcde"))
    read(server)
    server.step("b", ReadIndexRequest(TERM, 8))
    server.raft.step_down()
    server.become(Role.LEADER)
    server.acknowledge("bc")
    assert set(messages(read(server, 9))) >= {Heartbeat(TERM + 1, 3, round=2)}
    for voter in "bc":
        assert server.step(voter, HeartbeatReply(TERM + 1, 2)) == []
    assert (server.effects("reads_aborted"), server.effects("read_states")) == ([7], [ReadState(9, 3)])


def test_a_follower_gives_up_each_read_an_election_timeout_after_it_has_asked() -> None:
    server = follower(draw=max)
    server.tick(3)
    assert read(server) == [Envelope("b", ReadIndexRequest(TERM, 7))]
    aborted = []
    for tick in range(ELECTION_TICKS + 2):
        if tick == 1:
            read(server, 8)
        server.step("b", Heartbeat(TERM, 1))
        server.tick()
        aborted.append(server.effects("reads_aborted"))
    assert aborted[-4:] == [[], [7], [7, 8], [7, 8]]
    server.step("b", ReadIndexReply(TERM, 7, 1))
    assert server.effects("read_states") == []


def test_a_read_that_was_aborted_by_a_change_of_leader_gets_no_second_result() -> None:
    server = follower()
    read(server)
    server.step("c", Heartbeat(TERM + 1, 1))
    server.step("c", ReadIndexReply(TERM + 1, 7, 1))
    assert (server.effects("reads_aborted"), server.effects("read_states")) == ([7], [])


def test_a_follower_takes_the_leaders_read_index_although_it_lacks_those_entries() -> None:
    server = follower()
    read(server)
    server.step("b", ReadIndexReply(TERM, 7, 9))
    assert (server.effects("read_states"), server.raft.commit_index) == ([ReadState(7, 9)], 1)


@pytest.mark.parametrize("role", [Role.FOLLOWER, Role.PRE_CANDIDATE, Role.CANDIDATE])
def test_every_other_role_rejects_a_read_at_once(role: Role) -> None:
    assert in_role(role).reply("c", ReadIndexRequest(TERM, 7)) == ReadIndexReply(TERM, 7, 0)


def test_a_follower_with_waiting_clients_reminds_its_leader_twice_in_the_time_that_a_reminder_lasts() -> None:
    server = follower()
    reminded = []
    for tick in range(AWAITING_TICKS + 1):
        server.raft.await_commits()
        if ReadIndexRequest(TERM, NO_READ) in messages(server.step("b", Heartbeat(TERM, 1)), to="b"):
            reminded.append(tick)
        server.tick()
    assert reminded == [0, AWAITING_TICKS // 2, AWAITING_TICKS]


@pytest.mark.parametrize("role", [Role.CANDIDATE, Role.LEADER])
def test_no_other_role_sends_reminders(role: Role) -> None:
    server = in_role(role)
    server.raft.await_commits()
    assert server.flush() == []
