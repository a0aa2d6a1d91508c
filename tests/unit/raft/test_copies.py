"""The rules for data folders that were put back from copies of different ages."""

from __future__ import annotations

import pytest
from attrs import evolve

from minicloud.raft.election import FIRST_TERM_S, TERMS_PER_S
from minicloud.raft.entries import Entry
from minicloud.raft.errors import Contradicted
from minicloud.raft.log import MAX_TERM_JUMPS, RaftLog
from minicloud.raft.messages import AppendEntries, Heartbeat, ReadIndexReply
from minicloud.raft.role import Role
from tests.unit.raft.lone import TERM, Lone, chunk, entries, follower, meta
from tests.unit.raft.network import voters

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
