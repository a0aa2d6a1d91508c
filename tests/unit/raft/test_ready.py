"""The order of effects: what must be on disk first (paper, figure 2; thesis, sections 3.8 and 10.2.1)."""

from __future__ import annotations

import weakref

import pytest

from minicloud.raft.entries import EntryKind, HardState
from minicloud.raft.messages import (
    AppendEntries,
    AppendReply,
    Heartbeat,
    HeartbeatReply,
    PreVoteReply,
    ReadIndexReply,
    TimeoutNow,
    VoteReply,
    VoteRequest,
)
from minicloud.raft.ready import Ready
from minicloud.raft.role import Role
from tests.unit.raft.lone import TERM, Lone, chunk, entries, follower, in_role, leader, messages, meta
from tests.unit.raft.network import SETTINGS, entries_of, voters


def next_ready(server: Lone) -> Ready:
    assert server.raft.has_ready()
    ready = server.raft.ready()
    server.raft.advance(ready)
    return ready


def indexes(entries) -> list[int]:
    return [entry.index for entry in entries]


def test_a_leader_applies_no_entry_before_it_has_saved_it() -> None:
    """The followers can commit an entry without the leader. A snapshot of the leader's store would then be ahead of its log."""
    server = leader()
    server.propose()
    server.raft.propose([b"not saved"])
    for node_id in "bc":
        server.raft.step(node_id, AppendReply(TERM, True, 4))
    assert server.raft.commit_index == 4
    assert indexes(next_ready(server).committed) == [3]
    saving = next_ready(server)
    assert (indexes(entries_of(saving)), indexes(saving.committed)) == ([4], [])
    assert indexes(next_ready(server).committed) == [4]


def test_a_follower_saves_and_acknowledges_before_it_applies() -> None:
    """The leader waits for the acknowledgement."""
    server = follower(1)
    server.raft.step("b", AppendEntries(TERM, 2, 1, entries(3, TERM), commit_index=3))
    saving = next_ready(server)
    assert messages(saving.messages_after_sync) == [AppendReply(TERM, True, 3)] and not saving.committed
    assert indexes(next_ready(server).committed) == [2, 3]


def test_a_leader_takes_turns_between_sending_and_saving() -> None:
    """It sends first, so that the followers save in parallel. But steady proposals must not postpone its own saving for ever."""
    server = leader(max_inflight_messages=10)
    for saves in (False, True, False, True):
        server.raft.propose([b"x"])
        ready = next_ready(server)
        assert (bool(ready.batches), bool(ready.messages_before_sync)) == (saves, not saves)


def test_a_leader_with_nothing_to_send_saves_at_once() -> None:
    server = in_role(Role.LEADER)
    server.raft.propose([b"x"])
    assert indexes(entries_of(next_ready(server))) == [3]


def test_an_acknowledgement_of_later_entries_does_not_leave_with_a_snapshot() -> None:
    """The Ready that installs the snapshot saves no entries."""
    server = follower()
    server.raft.snapshot_received(meta(8))
    server.raft.step("b", AppendEntries(TERM, 8, 1, entries(9, TERM), commit_index=9))
    assert next_ready(server) == Ready(snapshot=meta(8))
    saving = next_ready(server)
    assert (saving.snapshot, indexes(entries_of(saving))) == (None, [9])
    assert messages(saving.messages_after_sync) == [AppendReply(TERM, True, 8), AppendReply(TERM, True, 9)]
    assert indexes(next_ready(server).committed) == [9]


def test_a_new_term_is_saved_before_a_snapshot_of_that_term() -> None:
    """Otherwise, a crash could leave a log with a later term than the server's own."""
    server = follower()
    server.raft.step("c", chunk(8, TERM + 1, term=TERM + 1))
    server.raft.snapshot_received(meta(8, TERM + 1))
    assert next_ready(server) == Ready(hard_state=HardState(TERM + 1), snapshot=meta(8, TERM + 1))


def test_a_snapshot_is_installed_even_if_nothing_else_is_to_do() -> None:
    server = Lone()
    server.raft.snapshot_received(meta(8))
    assert next_ready(server) == Ready(snapshot=meta(8))
    assert not server.raft.has_ready()


def test_a_term_is_saved_even_if_no_reply_waits_for_it() -> None:
    server = Lone(voted_for="b")
    server.raft.step("c", VoteReply(TERM + 1, False))
    assert next_ready(server).hard_state == HardState(TERM + 1, "")


def test_a_vote_is_saved_even_if_the_term_stays() -> None:
    server = Lone()
    server.raft.step("c", VoteRequest(TERM, 1, 1))
    assert next_ready(server).hard_state == HardState(TERM, "c")


def test_an_unchanged_term_and_vote_are_not_saved_again() -> None:
    """That would cost a second sync for each write."""
    server = Lone(voted_for="b")
    assert not server.raft.has_ready()
    server.step("b", AppendEntries(TERM, 1, 1, entries(2, TERM), 0))
    assert [ready.hard_state for ready in server.readies] == [None]


@pytest.mark.parametrize(
    "message",
    [Heartbeat(TERM + 1, 0), AppendEntries(TERM + 1, 1, 1, (), 0), VoteRequest(TERM + 1, 1, 1), TimeoutNow(TERM)],
    ids=lambda message: type(message).__name__,
)
def test_no_reply_and_no_request_for_votes_leaves_before_its_term_is_saved(message) -> None:
    server = Lone()
    server.step("b", message)
    assert server.effects("messages_after_sync") and not server.effects("messages_before_sync")


def test_heartbeats_pre_votes_and_requests_for_reads_do_not_wait_for_the_disk() -> None:
    """They promise nothing, so a slow or full disk need not delay them."""
    leading, following = leader(), follower()
    for server in (leading, following):
        server.readies.clear()
    leading.raft.transfer_leadership("b")
    leading.tick(SETTINGS.heartbeat_ticks)
    following.raft.read_index(1)
    following.ticks_until_pre_vote()
    sent = messages(leading.effects("messages_before_sync") + following.effects("messages_before_sync"))
    assert {type(each).__name__ for each in sent} == {"TimeoutNow", "Heartbeat", "ReadIndexRequest", "PreVoteRequest"}


def test_a_ready_that_could_not_be_saved_is_repeated_before_newer_effects() -> None:
    server = follower()
    raft = server.raft
    raft.step("b", Heartbeat(TERM + 1, 0, round=1))
    raft.step("b", chunk(8, term=TERM + 1))
    failed = raft.ready()
    raft.retract(failed)
    raft.step("b", Heartbeat(TERM + 1, 0, round=2))
    raft.step("b", chunk(9, term=TERM + 1))
    ready = next_ready(server)
    assert ready.hard_state == HardState(TERM + 1)
    assert messages(ready.messages_after_sync) == [HeartbeatReply(TERM + 1, 1), HeartbeatReply(TERM + 1, 2)]
    assert [each.message.snapshot.index for each in ready.chunks] == [8, 9]


def test_a_candidate_does_not_count_its_own_vote_when_other_effects_are_done() -> None:
    server = in_role(Role.PRE_CANDIDATE)
    server.raft.step("b", PreVoteReply(TERM + 1, True))
    server.raft.step("b", VoteReply(TERM + 1, True))
    server.raft.advance(Ready())
    assert server.raft.role is Role.CANDIDATE
    server.flush()
    assert server.raft.role is Role.LEADER
    assert [entry.kind for batch in server.effects("batches") for entry in batch.entries] == [EntryKind.NO_OP]


@pytest.mark.parametrize(("read_index", "field"), [(2, "read_states"), (0, "reads_aborted")])
def test_the_result_of_a_read_is_reported_at_once_and_only_once(read_index: int, field: str) -> None:
    server = follower(TERM, commit_index=2)
    server.raft.read_index(7)
    server.flush()
    for _ in range(2):
        server.step("b", ReadIndexReply(TERM, 7, read_index))
        assert len(server.effects(field)) == 1


def test_entries_are_encoded_once_for_the_disks_and_the_links() -> None:
    leading, following = leader(), follower(TERM)
    leading.raft.propose([b"x", b"y"], lambda new: b"".join(entry.data for entry in new))
    appends = messages(leading.flush(), AppendEntries)
    following.step("b", appends[0])
    saved = [leading.effects("batches")[-1], following.effects("batches")[-1]]
    assert [each.encoded for each in (*appends, *saved)] == [b"xy"] * 4


def test_entries_are_saved_in_batches_of_bounded_size() -> None:
    """A batch becomes one record of the log, whose size is limited."""
    server = leader()
    server.readies.clear()
    server.propose(*[SETTINGS.max_append_bytes // 2] * 3)
    assert [len(batch.entries) for batch in server.effects("batches")] == [1, 1, 1]


@pytest.mark.parametrize("later", [Lone.tick, Lone.propose])
def test_compacted_entries_are_freed_by_the_next_tick_or_write(later) -> None:
    server = leader(configuration=voters("a"))
    command = set()
    reference = weakref.ref(command)
    server.raft.propose([command])
    server.flush()
    del command
    server.readies.clear()
    server.raft.snapshot_taken(meta(3, TERM), 3)
    later(server)
    assert reference() is None
