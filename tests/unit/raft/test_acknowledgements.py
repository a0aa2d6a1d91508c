"""A follower acknowledges only what its leader has verified (paper, section 5.3).

The leader counts an acknowledgement as a copy of its own entries. If it covered a stale tail, the leader could commit an entry that
no majority has. In these tests, entries 2 and 3 are committed, and entries 5 and 6 are such a tail.
"""

from __future__ import annotations

import pytest

from minicloud.raft.errors import ProtocolViolation
from minicloud.raft.messages import AppendEntries, AppendReply, Envelope, Heartbeat, HeartbeatReply
from minicloud.raft.ready import ReceivedChunk
from minicloud.raft.replication import MAX_INDEX_JUMP
from tests.unit.raft.lone import TERM, Lone, chunk, entries, follower, leader, meta


@pytest.fixture
def server() -> Lone:
    """Return a follower that has not applied its committed entries yet, as under load."""
    server = follower(1, 1, 1, 3, 3)
    server.raft.step("b", Heartbeat(TERM, 3))
    server.raft.advance(server.raft.ready())
    assert (server.raft.last_applied, server.raft.commit_index) == (1, 3)
    return server


@pytest.mark.parametrize(
    ("prev_index", "count", "acknowledged"),
    [
        pytest.param(3, 1, 4, id="an entry that it has"),
        pytest.param(4, 0, 4, id="a probe"),
        pytest.param(1, 3, 4, id="entries on both sides of the commit index"),
        pytest.param(1, 1, 2, id="an outdated append"),
        pytest.param(2, 1, 3, id="an append up to the commit index"),
        pytest.param(1, 0, 1, id="an outdated probe"),
    ],
)
def test_an_append_neither_acknowledges_nor_commits_nor_removes_a_tail_beyond_it(
    server: Lone, prev_index: int, count: int, acknowledged: int
) -> None:
    append = AppendEntries(TERM, prev_index, 1, entries(prev_index + 1, *[1] * count), commit_index=6, round=7)
    assert server.reply("b", append) == AppendReply(TERM, True, acknowledged, round=7)
    assert (server.raft.commit_index, server.raft.log.last_index) == (max(acknowledged, 3), 6)
    assert not server.effects("batches"), "nothing is written again"


def test_an_append_commits_no_more_than_its_leader_has(server: Lone) -> None:
    assert server.reply("b", AppendEntries(TERM, 4, 1, entries(5, TERM), 4)) == AppendReply(TERM, True, 5)
    assert (server.raft.commit_index, server.raft.log.last_index) == (4, 5)


def test_a_heartbeat_acknowledges_no_entries_and_commits_only_those_that_it_names(server: Lone) -> None:
    """An earlier append has announced a higher commit index, but has not verified the tail."""
    server.step("b", AppendEntries(TERM, 9, TERM, (), commit_index=9))
    assert server.reply("b", Heartbeat(TERM, 4, round=7)) == HeartbeatReply(TERM, 7)
    assert server.raft.commit_index == 4


def test_the_commit_index_never_goes_back(server: Lone) -> None:
    server.step("b", Heartbeat(TERM, 0))
    assert server.raft.commit_index == 3


@pytest.mark.parametrize("index", [2, 3])
def test_an_outdated_snapshot_is_acknowledged_only_up_to_its_own_index(server: Lone, index: int) -> None:
    assert server.reply("b", chunk(index)) == AppendReply(TERM, True, index)
    assert not server.effects("chunks")


@pytest.mark.parametrize(("index", "acknowledged"), [(2, 3), (3, 3), (4, 4)])
def test_a_snapshot_that_the_log_has_is_acknowledged_without_the_tail(
    server: Lone, index: int, acknowledged: int
) -> None:
    """Figure 13, step 6: the log keeps the entries after the snapshot."""
    assert not server.raft.snapshot_received(meta(index))
    assert server.flush() == [Envelope("b", AppendReply(TERM, True, acknowledged))]
    assert (server.raft.commit_index, server.raft.log.last_index) == (acknowledged, 6)


def test_a_chunk_is_neither_acknowledged_nor_committed_before_the_snapshot_is_whole(server: Lone) -> None:
    assert server.step("b", chunk(5, TERM)) == []
    assert server.effects("chunks") == [ReceivedChunk("b", chunk(5, TERM))]
    assert server.raft.commit_index == 3


def test_a_snapshot_that_conflicts_with_the_tail_replaces_all_of_it(server: Lone) -> None:
    """Figure 13, step 7."""
    assert server.raft.snapshot_received(meta(5, TERM))
    assert server.flush() == [Envelope("b", AppendReply(TERM, True, 5))]
    assert (server.raft.log.last_index, server.raft.log.last_term, server.raft.snapshot) == (5, TERM, meta(5, TERM))
    assert (server.raft.last_applied, server.effects("committed")[1:]) == (5, []), "the snapshot has their effects"


def test_a_snapshot_is_acknowledged_to_nobody_while_no_leader_is_known() -> None:
    server = Lone()
    assert server.raft.snapshot_received(meta(5))
    assert server.flush() == []


def test_a_leader_does_not_acknowledge_an_old_snapshot_to_itself() -> None:
    server = leader()
    assert not server.raft.snapshot_received(meta(1))
    assert server.flush() == []


def test_unsaved_entries_before_a_conflict_are_saved_before_they_are_acknowledged() -> None:
    server = follower()
    server.raft.step("b", AppendEntries(TERM, 1, 1, entries(2, TERM, TERM), 1))
    server.step("c", AppendEntries(TERM + 1, 2, TERM, entries(3, TERM + 1), 1))
    assert [batch.entries for batch in server.effects("batches")] == [entries(2, TERM, TERM + 1)]


def test_an_append_that_begins_among_compacted_entries_is_accepted(server: Lone) -> None:
    server.flush()
    server.raft.snapshot_taken(meta(3), compact_through=3)
    assert server.reply("b", AppendEntries(TERM, 1, 1, entries(2, 1, 1, 1, TERM), 3)) == AppendReply(TERM, True, 5)
    assert server.raft.log.between(4, server.raft.log.last_index) == entries(4, 1, TERM)


def test_only_the_entries_from_the_conflict_on_are_written_again(server: Lone) -> None:
    server.step("b", AppendEntries(TERM, 3, 1, entries(4, 1, 3, TERM), 3, encoded=b"all three"))
    assert [(batch.entries, batch.encoded) for batch in server.effects("batches")] == [(entries(6, TERM), b"")]


@pytest.mark.parametrize(
    ("prev_index", "prev_term", "hint"),
    [(9, TERM, (6, 3)), (6, 4, (5, 3)), (6, 2, (4, 1)), (5, 2, (4, 1)), (9, 2, (4, 1)), (4, 2, (3, 1))],
)
def test_a_rejection_changes_nothing_and_names_the_last_entry_that_may_match(
    server: Lone, prev_index: int, prev_term: int, hint: tuple[int, int]
) -> None:
    """End of section 5.3: the hint lets the leader skip a whole term."""
    append = AppendEntries(TERM, prev_index, prev_term, entries(prev_index + 1, TERM), commit_index=6, round=7)
    assert server.reply("b", append) == AppendReply(TERM, False, prev_index, *hint, round=7)
    assert (server.raft.commit_index, server.raft.log.last_index) == (3, 6)


@pytest.mark.parametrize(
    "message_at",
    [lambda index: AppendEntries(TERM, index, 1, (), 0), lambda index: AppendEntries(TERM, 1, 1, (), index), chunk],
)
def test_an_index_that_no_cluster_can_have_reached_violates_the_protocol(server: Lone, message_at) -> None:
    server.step("b", message_at(10**15))
    server.step("b", message_at(3 + MAX_INDEX_JUMP))
    for index in (4 + MAX_INDEX_JUMP, 2**62):
        with pytest.raises(ProtocolViolation, match="b announces entry"):
            server.step("b", message_at(index))
