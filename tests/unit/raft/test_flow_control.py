"""What a leader sends to whom, and when (thesis, section 10.2). A fault here loses no data, but wastes time or bandwidth."""

from __future__ import annotations

import pytest

from minicloud.raft.log import ENTRY_OVERHEAD_BYTES
from minicloud.raft.messages import (
    AppendEntries,
    AppendReply,
    Envelope,
    Heartbeat,
    HeartbeatReply,
    InstallSnapshotReply,
    ReadIndexRequest,
)
from minicloud.raft.reads import AWAITING_TICKS, NO_READ
from minicloud.raft.replication import BUSY_COMMITS, LARGE_BATCH_BYTES, MAX_PROBE_BYTES
from minicloud.raft.role import Role
from tests.unit.raft.lone import ABC, TERM, Lone, in_role, leader, messages, meta, receivers
from tests.unit.raft.network import ELECTION_TICKS, SETTINGS, learner

HEARTBEAT_TICKS = SETTINGS.heartbeat_ticks


def appends(sent: list[Envelope], to: str = "b") -> list[tuple[int, int]]:
    """Return the previous index and the number of entries of each append."""
    return [(append.prev_log_index, len(append.entries)) for append in messages(sent, AppendEntries, to)]


def rejection(index: int, hint_index: int, hint_term: int = 1) -> AppendReply:
    return AppendReply(TERM, False, index, hint_index, hint_term)


# Probing


def test_a_new_leader_probes_once_for_each_heartbeat() -> None:
    server = Lone(1, term=TERM - 1)
    assert appends(server.become(Role.LEADER)) == [(2, 1)]
    assert appends(server.propose()) == []
    assert [appends(server.tick()) for _ in range(2 * HEARTBEAT_TICKS)] == [[], [(2, 2)]] * 2


@pytest.mark.parametrize(("size_bytes", "count"), [(MAX_PROBE_BYTES, 1), (MAX_PROBE_BYTES + 1, 0), (100_000, 0)])
def test_a_probe_carries_no_large_entry(size_bytes: int, count: int) -> None:
    """It is repeated at each heartbeat, so copies would pile up on a slow link."""
    server = leader()
    server.raft.link_up("b")
    assert appends(server.propose(size_bytes - ENTRY_OVERHEAD_BYTES)) == [(2, count)]
    assert appends(server.acknowledge("b", 2 + count)) == [(2, 1)] * (1 - count)


@pytest.mark.parametrize(
    ("hint_index", "hint_term", "probed"), [(6, 4, 6), (6, 3, 5), (6, 2, 3), (4, 3, 4), (1, 1, 1), (0, 0, 0), (9, 9, 6)]
)
def test_a_rejected_probe_is_followed_at_once_by_one_where_the_logs_may_agree(
    hint_index: int, hint_term: int, probed: int
) -> None:
    """Paper, end of section 5.3. The last hint is wrong, and still the leader must not go round in circles."""
    server = in_role(Role.LEADER, 1, 1, 3, 3, 4, 4)
    (probe,) = messages(server.step("b", rejection(7, hint_index, hint_term)))
    assert (probe.prev_log_index, probe.prev_log_term) == (probed, server.raft.log.term_at(probed))
    assert server.step("b", rejection(7, hint_index, hint_term)) == [], "that probe was answered before"


@pytest.mark.parametrize("event", ["link_up", "link_lost", "message_lost"])
def test_a_lost_probe_is_repeated_where_it_was(event: str) -> None:
    """Starting from ``match_index``, which is still 0, would send the whole log or a snapshot."""
    server = in_role(Role.LEADER, 1, 1)
    getattr(server.raft, event)("b")
    assert set(appends(server.flush() + server.tick(HEARTBEAT_TICKS))) == {(3, 1)}


def test_the_first_acknowledgement_decides_where_the_entries_continue() -> None:
    assert appends(in_role(Role.LEADER, 1, 1).acknowledge("b", 2)) == [(2, 2)]


def test_a_rejection_never_counts_as_a_copy() -> None:
    server = leader()
    server.propose()
    server.propose()
    assert appends(server.step("b", rejection(3, 2, TERM))) == [(2, 2)]
    assert server.raft.commit_index == 2


def test_a_late_reply_never_makes_the_leader_send_acknowledged_entries_again() -> None:
    server = leader()
    server.propose(1, 1)
    server.acknowledge("b")
    server.propose()
    for late in (AppendReply(TERM, True, 2), AppendReply(TERM, True, 4), rejection(3, 1), rejection(4, 1)):
        assert server.step("b", late) == []
    assert appends(server.step("b", rejection(5, 1))) == [(4, 1)]


# Pipelining


def test_all_entries_that_fit_the_window_leave_in_one_ready() -> None:
    server = leader(max_append_bytes=1)
    server.raft.propose([b"x"] * 9)
    sent = server.raft.ready().messages_before_sync
    assert appends(sent, "b") == appends(sent, "c") == [(2, 1), (3, 1), (4, 1), (5, 1)]


def test_a_probe_does_not_hold_up_the_other_followers() -> None:
    server = leader()
    server.raft.link_up("b")
    server.raft.propose([b"x"])
    assert receivers(server.raft.ready().messages_before_sync) == "bc"


@pytest.mark.parametrize("limit", [{"max_inflight_messages": 2}, {"max_inflight_bytes": 2 * ENTRY_OVERHEAD_BYTES + 2}])
def test_only_an_acknowledgement_makes_room_in_a_full_window(limit: dict[str, int]) -> None:
    server = leader(max_append_bytes=1, **limit)
    assert appends(server.propose(*[1] * 9)) == [(2, 1), (3, 1)]
    assert appends(server.step("b", HeartbeatReply(TERM, 0)) + server.acknowledge("b", 2)) == []
    assert appends(server.acknowledge("b", 3)) == [(4, 1)]
    assert appends(server.acknowledge("b", 5)) == [(5, 1), (6, 1)]
    server.raft.link_up("b")
    assert appends(server.flush()) == [(5, 1)]
    assert appends(server.acknowledge("b", 6)) == [(6, 1), (7, 1)], "the lost messages take no room"


@pytest.mark.parametrize(
    ("size_bytes", "encoded", "count"),
    [(LARGE_BATCH_BYTES, b"", 1), (LARGE_BATCH_BYTES, b"encoded", 2), (1_000_000, b"", 1), (10_000, b"", 2)],
)
def test_a_ready_has_only_one_large_batch_to_encode_for_each_follower(
    size_bytes: int, encoded: bytes, count: int
) -> None:
    server = leader(max_inflight_bytes=8 << 20)
    for _ in range(2):
        server.raft.propose([bytes(size_bytes - ENTRY_OVERHEAD_BYTES)], lambda entries: encoded)
    assert len(appends(server.raft.ready().messages_before_sync)) == count


# Lost messages


def ticks_until_repeated(server: Lone) -> int | None:
    return server.ticks_until(appends, hearing="bc")


def test_entries_are_repeated_an_election_timeout_after_they_were_sent() -> None:
    """Neither replies to heartbeats, nor repeated acknowledgements, nor later entries show that they have arrived."""
    server = leader()
    server.tick(2 * ELECTION_TICKS, hearing="bc")
    server.propose()
    server.tick(HEARTBEAT_TICKS)
    server.propose()
    server.acknowledge("b", 2)
    assert ticks_until_repeated(server) == ELECTION_TICKS - HEARTBEAT_TICKS


@pytest.mark.parametrize(
    "sign", [lambda server: server.acknowledge("b", 3), lambda server: server.raft.still_arriving("b")]
)
def test_a_sign_of_progress_postpones_the_repetition(sign) -> None:
    server = leader()
    server.propose()
    server.propose()
    server.tick(2 * HEARTBEAT_TICKS)
    sign(server)
    assert ticks_until_repeated(server) == ELECTION_TICKS


def test_only_the_oldest_of_the_lost_messages_is_repeated_at_first() -> None:
    server = leader(max_append_bytes=1)
    server.propose(1, 1, 1)
    assert appends(server.tick(ELECTION_TICKS, hearing="bc")) == [(2, 1)]


def test_an_idle_leader_sends_only_heartbeats() -> None:
    sent = leader().tick(3 * ELECTION_TICKS, hearing="bc")
    assert set(messages(sent)) == {Heartbeat(TERM, 2)}


def test_no_probe_is_repeated_while_data_is_still_arriving() -> None:
    server = in_role(Role.LEADER)
    server.raft.still_arriving("b")
    sent = server.tick(HEARTBEAT_TICKS)
    assert (receivers(sent, Heartbeat), receivers(sent, AppendEntries)) == ("bc", "c")
    assert receivers(server.tick(HEARTBEAT_TICKS), AppendEntries) == "bc"


def test_a_message_that_could_not_be_sent_is_repeated_at_the_next_heartbeat() -> None:
    server = leader()
    server.propose()
    server.raft.message_lost("b")
    assert server.flush() == []
    assert appends(server.tick(HEARTBEAT_TICKS)) == [(2, 1)]


# Snapshots


def compacted(through_index: int = 5) -> Lone:
    """Return a leader with a snapshot at 5, and a log up to 6. ``b`` has not answered the probe at 4."""
    server = in_role(Role.LEADER, 1, 1, 1)
    server.propose()
    server.acknowledge("c")
    server.raft.snapshot_taken(meta(5, TERM), through_index)
    return server


def sending_snapshot(through_index: int = 5) -> Lone:
    server = compacted(through_index)
    assert appends(server.step("b", rejection(4, 1))) == [(5, 0)], "only the entry at which the terms jump is compared"
    assert server.effects("snapshots_wanted") == ["b"]
    return server


def test_a_follower_that_has_the_last_compacted_entry_needs_no_snapshot() -> None:
    server = compacted(through_index=2)
    assert appends(server.step("b", rejection(4, 2))) == [(2, 4)]
    assert not server.effects("snapshots_wanted")


def test_only_a_newer_snapshot_counts_and_the_log_is_compacted_only_up_to_it() -> None:
    server = compacted(through_index=2)
    server.raft.snapshot_taken(meta(5, TERM), 3)
    server.raft.snapshot_taken(meta(4), 3)
    assert (server.raft.snapshot, server.raft.log.first_index) == (meta(5, TERM), 3)
    with pytest.raises(AssertionError):
        server.raft.compact_log(6)
    server.raft.compact_log(5)
    assert server.raft.log.first_index == 6
    server.raft.snapshot_taken(meta(6, TERM), 6)
    assert (server.raft.snapshot, server.raft.log.first_index) == (meta(6, TERM), 7)


def test_nothing_but_its_result_ends_or_repeats_a_snapshot() -> None:
    server = sending_snapshot()
    server.raft.link_lost("b")
    server.raft.link_up("b")
    server.raft.message_lost("b")
    sent = server.tick(2 * ELECTION_TICKS, hearing="bc")
    for reply in (rejection(4, 1), rejection(1, 0), AppendReply(TERM, True, 4), InstallSnapshotReply(TERM, 5, 1)):
        sent += server.step("b", reply)
    assert (appends(sent), server.effects("snapshots_wanted")) == ([], ["b"])
    assert appends(server.acknowledge("b", 5)) == [(5, 1)]


def test_entries_that_were_in_flight_before_a_snapshot_do_not_time_it_out() -> None:
    server = leader(max_append_bytes=1, max_inflight_messages=2)
    server.propose(1, 1, 1)
    server.acknowledge("c", 4)
    server.acknowledge("c")
    server.raft.snapshot_taken(meta(5, TERM), 5)
    server.acknowledge("b", 3)
    server.tick(2 * ELECTION_TICKS, hearing="bc")
    assert server.effects("snapshots_wanted") == ["b"]


def test_a_snapshot_that_is_wanted_while_the_leader_saves_is_not_forgotten() -> None:
    server = compacted()
    server.raft.propose([b"x"])
    server.raft.advance(server.raft.ready())
    server.step("b", rejection(4, 1))
    assert server.effects("snapshots_wanted") == ["b"]


def test_a_snapshot_ends_if_the_follower_turns_out_to_have_the_compacted_entries() -> None:
    assert appends(sending_snapshot(through_index=3).acknowledge("b", 3)) == [(3, 3)]


def test_a_failed_snapshot_is_repeated_only_at_the_next_heartbeat() -> None:
    server = sending_snapshot()
    server.raft.snapshot_failed("b")
    server.tick(HEARTBEAT_TICKS - 1)
    assert server.effects("snapshots_wanted") == ["b"]
    server.tick()
    assert server.effects("snapshots_wanted") == ["b", "b"]


def test_a_snapshot_that_fails_after_the_follower_has_caught_up_changes_nothing() -> None:
    server = sending_snapshot()
    server.acknowledge("b")
    server.raft.snapshot_failed("b")
    assert appends(server.propose()) == [(6, 1)]


def test_a_follower_counts_as_loading_a_snapshot_until_it_has_all_committed_entries() -> None:
    """So long, the node keeps the entries after that snapshot."""
    server = sending_snapshot(through_index=3)
    server.propose()
    for acknowledged, snapshot_index in ((5, 5), (6, 0)):
        server.acknowledge("b", acknowledged)
        assert server.raft.progress["b"].snapshot_index == snapshot_index


def test_a_new_link_after_the_snapshot_does_not_end_the_loading() -> None:
    """Otherwise, the node could drop the entries that the follower needs next, and must send another snapshot."""
    server = sending_snapshot(through_index=3)
    server.propose()
    server.acknowledge("b", 5)
    server.raft.link_up("b")
    assert server.raft.progress["b"].snapshot_index == 5


# Announcing commits


def commit_one(server: Lone) -> str:
    """Commit an entry. Return who is told of that at once."""
    server.propose()
    return receivers(server.acknowledge("bc"), Heartbeat)


def make_busy(server: Lone) -> None:
    for _ in range(BUSY_COMMITS):
        commit_one(server)


def test_a_leader_is_busy_after_a_few_commits_and_each_tick_halves_their_count() -> None:
    server = leader()  # has committed its no-op
    assert [commit_one(server) for _ in range(11)] == ["bc"] * 3 + [""] * 8
    assert receivers(server.tick(), Heartbeat) == "bc"
    server.tick()
    assert [commit_one(server) for _ in range(2)] == ["bc", ""]


def test_a_commit_is_announced_only_once_and_only_to_followers_that_have_the_entry() -> None:
    server = leader(heartbeat_ticks=5)
    server.propose()
    assert server.acknowledge("b") == [Envelope("b", Heartbeat(TERM, 3))]
    assert server.tick() == []
    assert server.acknowledge("c") == [Envelope("c", Heartbeat(TERM, 3))]
    server.propose()
    server.raft.step("b", AppendReply(TERM, True, 4))
    assert [(type(each), each.commit_index) for each in messages(server.propose())] == [(AppendEntries, 4)] * 2
    assert server.tick() == []


def test_a_commit_is_announced_in_the_ready_that_applies_it() -> None:
    server = leader()
    server.propose()
    server.raft.step("b", AppendReply(TERM, True, 3))
    ready = server.raft.ready()
    assert ready.committed and ready.messages_before_sync == [Envelope("b", Heartbeat(TERM, 3))]


def test_the_next_tick_of_a_busy_leader_tells_learners_of_commits_too() -> None:
    server = leader(configuration=ABC.with_member(learner("l")))
    make_busy(server)
    assert server.acknowledge("l") == []
    assert receivers(server.tick(), Heartbeat) == "bcl"


def test_an_append_announces_a_commit_only_up_to_its_own_entries() -> None:
    server = leader(max_append_bytes=1, max_inflight_messages=1)
    server.propose(1, 1)
    server.acknowledge("b")
    server.raft.link_up("c")
    server.flush()
    assert messages(server.acknowledge("c")) == [Heartbeat(TERM, 4)]


@pytest.mark.parametrize(("ticks", "told"), [(ELECTION_TICKS, "c"), (AWAITING_TICKS - 1, "c"), (AWAITING_TICKS, "")])
def test_a_busy_leader_announces_commits_at_once_for_a_while_after_a_follower_has_asked(ticks: int, told: str) -> None:
    server = leader()
    server.tick(hearing="bc")
    assert server.step("c", ReadIndexRequest(TERM, NO_READ)) == []
    server.tick(ticks, hearing="bc")
    make_busy(server)
    assert commit_one(server) == told
