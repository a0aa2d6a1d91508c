"""The rules for data folders that were put back from copies of different ages."""

from __future__ import annotations

import pytest
from attrs import evolve

from minicloud.raft.election import FIRST_TERM_S, TERMS_PER_S
from minicloud.raft.entries import Entry
from minicloud.raft.errors import Contradicted
from minicloud.raft.log import MAX_TERM_JUMPS, RaftLog
from minicloud.raft.messages import (
    AppendEntries,
    Heartbeat,
    HeartbeatReply,
    InstallSnapshot,
    PreVoteReply,
    PreVoteRequest,
    ReadIndexReply,
    TimeoutNow,
    VoteReply,
    VoteRequest,
)
from minicloud.raft.role import Role
from tests.unit.raft.lone import TERM, Lone, chunk, entries, follower, leader, messages, meta, receivers
from tests.unit.raft.network import ELECTION_TICKS, learner, voters

NOW_S = FIRST_TERM_S + 1000

BY_CLOCK = 1000 * TERMS_PER_S


def first_term(server: Lone) -> int:
    server.raft.wall_s = lambda: NOW_S
    server.ticks_until(lambda sent: server.raft.role is not Role.FOLLOWER)
    if server.raft.role is Role.PRE_CANDIDATE:
        server.become(Role.CANDIDATE)
    return server.raft.current_term


def test_the_first_election_after_a_start_takes_its_term_from_the_clock() -> None:
    assert first_term(Lone()) == BY_CLOCK


def test_a_fail_over_and_a_lone_node_skip_no_term() -> None:
    assert first_term(follower()) == first_term(Lone(configuration=voters("a"))) == TERM + 1


def test_a_term_that_is_ahead_of_the_clock_skips_a_random_number() -> None:
    term = BY_CLOCK
    assert first_term(Lone(term=term, draw=min)) == term + 2
    assert first_term(Lone(term=term, draw=max)) == term + 1 + TERMS_PER_S


@pytest.mark.parametrize("is_compacted", [False, True])
@pytest.mark.parametrize(
    "message",
    [
        pytest.param(AppendEntries(TERM, 3, TERM, (), 3), id="a probe below the commit index"),
        pytest.param(AppendEntries(TERM, 4, TERM, entries(5, TERM), 4), id="an append at the commit index"),
        pytest.param(AppendEntries(TERM, 1, 1, entries(2, 2, TERM), 3), id="entries that end below it"),
        pytest.param(AppendEntries(TERM, 2, 2, entries(3, 2, TERM, TERM), 5), id="entries on both sides"),
        pytest.param(chunk(3, TERM), id="a snapshot"),
        pytest.param(ReadIndexReply(TERM, 7, 3), id="a read's index"),
    ],
)
def test_a_contradicted_follower_acknowledges_nothing_and_serves_no_read(message, is_compacted: bool) -> None:
    server = follower(2, 2, 2, commit_index=4)
    if is_compacted:
        server.raft.snapshot_taken(meta(4, 2), 4)
    server.raft.read_index(7)
    server.flush()
    with pytest.raises(Contradicted):
        server.step("b", message)
    assert (server.flush(), server.effects("read_states"), server.raft.log.last_index) == ([], [], 4)


def offered(*term_jumps: tuple[int, int], commit_index: int = 5) -> Lone:
    """Return a follower with a jump to term 4 at entry 3, which has been offered a snapshot."""
    server = follower(1, 4, 4, 4, commit_index=commit_index)
    server.raft.snapshot_taken(meta(commit_index, server.raft.log.term_at(commit_index)), commit_index)
    server.step("b", InstallSnapshot(TERM, evolve(meta(9, TERM), term_jumps=term_jumps), 0, b"x", 1))
    return server


@pytest.mark.parametrize("jump", [(2, 3), (3, 3)])
def test_a_snapshot_that_lacks_a_committed_jump_contradicts_it(jump) -> None:
    with pytest.raises(Contradicted):
        offered(jump)
    assert offered(jump, commit_index=2).effects("chunks")


@pytest.mark.parametrize("jumps", [(), ((3, 4),), ((8, TERM),)])
def test_a_snapshot_need_not_list_the_jumps_before_its_first_one(jumps) -> None:
    assert offered(*jumps).effects("chunks")


def test_an_entry_that_is_not_committed_is_replaced_as_usual() -> None:
    server = follower(2, 2, 2, commit_index=2)
    server.step("b", AppendEntries(TERM, 2, 2, entries(3, TERM), 2))
    server.step("b", Heartbeat(TERM, 3))
    assert [entry.term for entry in server.effects("committed")] == [1, 2, TERM]


def test_the_log_remembers_where_its_terms_jump_as_long_as_those_entries_count() -> None:
    log = RaftLog(None, entries(1, 1, 2, 9, 9, 10, 20, 30))
    log.compact(5)
    log.truncate_from(7)
    assert list(log.term_jumps) == [(3, 9), (6, 20)]
    log.reset_to(meta(9, 40))
    assert not log.term_jumps
    log.append([Entry(10 * index, index) for index in range(10, 30)])
    assert len(log.term_jumps) == MAX_TERM_JUMPS and log.term_jumps[-1] == (29, 290)


def test_a_snapshot_brings_the_jumps_that_it_covers() -> None:
    snapshot = evolve(meta(6, 20), term_jumps=((3, 9), (6, 20)))
    assert list(RaftLog(snapshot, entries(7, 30)).term_jumps) == [(3, 9), (6, 20), (7, 30)]
    assert list(RaftLog(snapshot, entries(4, 9, 10, 20)).term_jumps) == [(3, 9), (6, 20)]
    log = RaftLog(None, entries(1, 5))
    log.reset_to(snapshot)
    assert list(log.term_jumps) == [(3, 9), (6, 20)]


# A late copy with a higher term meets a working leader.

COPY_TERM = TERM + 50

COPY_ASKS = PreVoteRequest(2 * COPY_TERM, 100, 2 * COPY_TERM - 1)


def renewing(**options) -> Lone:
    """Return a leader that has met the copy ``c``, and now asks for votes."""
    server = leader(**options)
    for envelope in server.step("c", HeartbeatReply(COPY_TERM, 0)):
        server.step(envelope.to, HeartbeatReply(TERM, envelope.message.round))
    assert server.raft.role is Role.CANDIDATE
    return server


def test_a_leader_is_elected_again_above_a_minoritys_term_once_a_new_round_confirms_it() -> None:
    server = leader()
    heartbeat = messages(server.step("c", HeartbeatReply(COPY_TERM, 0)), Heartbeat, to="b")[0]
    server.step("b", HeartbeatReply(TERM, heartbeat.round - 1))
    server.step("c", HeartbeatReply(COPY_TERM, heartbeat.round))
    assert (server.raft.role, server.raft.current_term) == (Role.LEADER, TERM)
    sent = server.step("b", HeartbeatReply(TERM, heartbeat.round))
    assert messages(sent, to="b") == [VoteRequest(COPY_TERM + 1, 2, TERM, transfer=True)]
    server.step("b", VoteReply(COPY_TERM + 1, True))
    assert server.raft.role is Role.LEADER


def test_a_leader_steps_down_if_the_rest_of_its_majority_is_silent() -> None:
    server = leader()
    server.tick(ELECTION_TICKS, hearing="c")
    assert server.step("c", HeartbeatReply(COPY_TERM, 0)) == []
    assert (server.raft.role, server.raft.current_term) == (Role.FOLLOWER, COPY_TERM)


def test_a_leader_that_no_round_confirms_starts_no_election() -> None:
    server = leader()
    server.step("c", HeartbeatReply(COPY_TERM, 0))
    assert receivers(server.tick(ELECTION_TICKS), VoteRequest) == ""
    assert (server.raft.role, server.raft.current_term) == (Role.FOLLOWER, TERM)


def test_a_sole_voter_moves_above_a_learners_term_at_once() -> None:
    server = leader(configuration=voters("a").with_member(learner("l")))
    server.step("l", HeartbeatReply(COPY_TERM, 0))
    assert (server.raft.role, server.raft.current_term) == (Role.LEADER, COPY_TERM + 1)


@pytest.mark.parametrize(("copy_term", "renewed"), [(COPY_TERM, BY_CLOCK), (BY_CLOCK, BY_CLOCK + 2)])
def test_a_renewal_skips_the_terms_that_another_copy_may_have_used(copy_term, renewed) -> None:
    server = leader()
    server.raft.wall_s = lambda: NOW_S
    server.step("c", HeartbeatReply(copy_term, 0))
    server.step("b", HeartbeatReply(TERM, server.raft.reads.round))
    assert server.raft.current_term == renewed


def test_a_follower_of_a_working_leader_ignores_the_term_of_a_late_reply() -> None:
    server = follower()
    server.step("c", PreVoteReply(COPY_TERM, False))
    assert (server.raft.leader_id, server.raft.current_term) == ("b", TERM)


def voting_in_handover() -> Lone:
    server = follower()
    assert server.reply("b", VoteRequest(TERM + 1, 1, 1, transfer=True)).granted
    return server


def taking_over() -> Lone:
    server = follower()
    server.step("b", TimeoutNow(TERM))
    return server


HANDOVERS = [lambda: renewing(configuration=voters("abcde")), voting_in_handover, taking_over]


@pytest.mark.parametrize("in_handover", HANDOVERS)
def test_a_copy_cannot_use_the_election_of_a_handover(in_handover) -> None:
    server = in_handover()
    before = server.raft.role, server.raft.current_term
    assert not server.reply("c", COPY_ASKS).granted
    server.step("c", VoteReply(2 * COPY_TERM, False))
    server.step("c", VoteRequest(2 * COPY_TERM, 100, 2 * COPY_TERM - 1))
    assert (server.raft.role, server.raft.current_term) == before


@pytest.mark.parametrize("in_handover", HANDOVERS)
def test_a_handover_that_fails_holds_up_others_no_longer_than_a_dead_leader(in_handover) -> None:
    server = in_handover()
    server.tick(ELECTION_TICKS)
    assert server.reply("c", COPY_ASKS).granted


def test_a_renewal_gives_way_to_the_leader_of_a_higher_term() -> None:
    server = renewing()
    server.step("b", Heartbeat(2 * COPY_TERM, 0))
    assert (server.raft.role, server.raft.leader_id) == (Role.FOLLOWER, "b")


def test_a_leader_that_has_stepped_down_after_a_handover_protects_nobody() -> None:
    server = renewing()
    server.step("b", VoteReply(COPY_TERM + 1, True))
    server.raft.step_down()
    assert messages(server.step("c", COPY_ASKS), PreVoteReply)[0].granted
