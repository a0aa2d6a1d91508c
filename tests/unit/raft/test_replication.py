"""Log replication and its flow control (paper, section 5.3; thesis, section 10.2)."""

from __future__ import annotations

import random

import pytest

from minicloud.raft.entries import Entry, HardState
from minicloud.raft.errors import LeaderOnly, ProtocolViolation
from minicloud.raft.log import MAX_BATCH_ENTRIES, entry_bytes
from minicloud.raft.messages import AppendEntries, AppendReply, Heartbeat, ReadIndexRequest
from minicloud.raft.progress import Mode
from minicloud.raft.reads import AWAITING_TICKS
from minicloud.raft.replication import BUSY_COMMITS
from minicloud.raft.settings import RaftSettings
from tests.unit.raft.network import ELECTION_TICKS, LONG_ELECTION_TICKS, SETTINGS, Packet, RaftNetwork, entries_of, led


def is_append(packet: Packet) -> bool:
    return isinstance(packet.message, AppendEntries)


def entries(first_index: int, count: int, term: int = 2) -> tuple[Entry, ...]:
    return tuple(Entry(term, index, data=b"%d" % index) for index in range(first_index, first_index + count))


def test_only_the_leader_accepts_proposals() -> None:
    """Paper, section 5.1."""
    with pytest.raises(LeaderOnly):
        led()["b"].propose([b"x"])


@pytest.mark.parametrize("seed", range(20))
def test_late_repeated_and_reordered_appends_never_truncate_matching_entries(seed: int) -> None:
    """Paper, figure 2, step 3: only "if an existing entry conflicts with a new one"."""
    network = led()
    log = entries(3, 6)
    messages = [
        AppendEntries(2, prev, 2, log[prev - 2 : prev - 2 + count], commit)
        for prev in range(2, 8)
        for count in range(3)
        for commit in (2, prev)
    ]
    order = random.Random(seed)
    for message in order.choices(messages, k=60):
        before = network.servers["b"].disk.last_index
        network.step("b", "a", message)
        assert network.servers["b"].disk.last_index >= before
    (reply,) = network.step("b", "a", AppendEntries(2, 2, 2, log, 8))
    assert reply.success and network.servers["b"].disk.entries[2:] == list(log)
    assert network["b"].commit_index == 8


def test_an_append_before_the_commit_index_is_acknowledged_even_after_a_compaction() -> None:
    network = led()
    for number in range(4):
        network.write(b"%d" % number)
    network.take_snapshot("b")
    assert network.step("b", "a", AppendEntries(2, 2, 2, entries(3, 1), 3)) == [AppendReply(2, True, 3)]
    message = AppendEntries(2, 3, 2, entries(4, 4), 3)
    (reply,) = network.step("b", "a", message)
    assert reply == AppendReply(2, True, 7)
    assert network["b"].log.last_index == 7


def test_a_heartbeat_that_commits_missing_entries_violates_the_protocol() -> None:
    """Paper, figure 2, step 5. No leader sends one: see ``reads.send_heartbeat``."""
    network = led()
    with pytest.raises(ProtocolViolation, match="commits entry 99"):
        network.step("b", "a", Heartbeat(2, 99))
    assert network["b"].commit_index == network["b"].log.last_index == 2


def test_a_heartbeat_commits_only_entries_that_the_follower_has() -> None:
    """Thesis, section 3.5: a heartbeat does not verify the log, so the leader names only verified entries."""
    network = led()
    network.holding = lambda packet: packet.to == "c" and is_append(packet)
    for number in range(4):
        network.propose(b"%d" % number)
    network.settle()
    assert network["a"].commit_index == 6
    before = len(network.sent)
    network.heartbeat()
    beats = [p.message for p in network.sent[before:] if p.to == "c" and isinstance(p.message, Heartbeat)]
    assert beats and all(beat.commit_index == 2 for beat in beats)
    assert network["c"].commit_index == 2


def test_an_append_commits_only_entries_that_it_verifies() -> None:
    """Paper, figure 2, step 5: later entries of another leader stay uncommitted."""
    network = RaftNetwork()
    disk = network.servers["a"].disk
    disk.entries += [Entry(2, 2, data=b"good"), Entry(2, 3, data=b"bad"), Entry(2, 4, data=b"bad")]
    disk.hard_state = HardState(2)
    network.restart("a")
    network.step("a", "b", AppendEntries(3, 1, 1, (Entry(2, 2, data=b"good"),), 4))
    assert network["a"].commit_index == 2
    network.step("a", "b", AppendEntries(3, 2, 2, (Entry(3, 3, data=b"new"),), 4))
    assert network.servers["a"].commands == [b"good", b"new"]


def test_a_leader_goes_back_one_term_at_a_time() -> None:
    """Paper, end of section 5.3: one exchange for each conflicting term, not for each entry."""
    network = RaftNetwork()
    for node_id, terms in (("a", [2] * 20 + [6]), ("b", [2] * 5 + [3] * 30), ("c", [2] * 5 + [3] * 30)):
        disk = network.servers[node_id].disk
        disk.entries = disk.entries[:1] + [Entry(t, i, data=b"%d" % t) for i, t in enumerate(terms, start=2)]
        disk.hard_state = HardState(6)
        network.restart(node_id)
    network.holding = is_append
    leader = network.elect("a")
    exchanges = 0
    while leader.progress["b"].mode is Mode.PROBE:
        exchanges += 1
        assert exchanges <= 5
        (probe,) = [packet for packet in network.held if packet.to == "b"]
        network.held.clear()
        network.deliver(probe)
        network.settle()
    network.release()
    network.heartbeat()
    assert network.servers["b"].disk.entries == network.servers["a"].disk.entries


def test_a_leader_sends_a_snapshot_if_the_last_matching_entry_is_compacted() -> None:
    network = led()
    network.isolate("c")
    for number in range(5):
        network.write(b"%d" % number)
    network.take_snapshot("a", keep=2)
    leader = network["a"]
    leader.link_up("c")
    leader.progress["c"].next_index = leader.log.last_index + 1
    network.heal()
    network.wait_for(lambda: leader.progress["c"].match_index == leader.log.last_index, 4 * LONG_ELECTION_TICKS)
    network.heartbeat()
    assert network.servers["c"].state == network.servers["a"].state


def test_late_rejections_change_nothing() -> None:
    """Paper, section 5.3: responses may be delayed."""
    network = led()
    network.write(b"x")
    progress = network["a"].progress["b"]
    next_index = progress.next_index
    network.step("a", "b", AppendReply(2, False, 2, 1, 1))
    assert (progress.mode, progress.next_index) == (Mode.REPLICATE, next_index)
    network["a"].message_lost("b")
    progress.match_index, progress.next_index = 1, 4
    network.step("a", "b", AppendReply(2, False, 9, 1, 1))
    assert progress.next_index == 4


def test_a_follower_that_acknowledges_entries_the_leader_never_had_violates_the_protocol() -> None:
    """Paper, section 5.3."""
    network = led()
    with pytest.raises(ProtocolViolation):
        network["a"].step("b", AppendReply(2, True, 99))


def test_appends_are_sent_before_the_leaders_sync_and_acknowledgements_after_the_followers() -> None:
    """Thesis, section 10.2.1: leader and followers write to their disks in parallel."""
    raft = led()["a"]
    raft.propose([b"x"])
    ready = raft.ready()
    assert [type(e.message) for e in ready.messages_before_sync] == [AppendEntries, AppendEntries]
    assert not entries_of(ready)
    raft.advance(ready)
    ready = raft.ready()
    assert entries_of(ready)[-1].data == b"x" and not ready.messages_after_sync and not ready.committed
    raft.advance(ready)


def test_entries_that_did_not_fit_on_a_full_disk_are_written_again() -> None:
    raft = led()["b"]
    raft.step("a", AppendEntries(2, 2, 2, (Entry(2, 3, data=b"x"),), 2))
    ready = raft.ready()
    assert entries_of(ready) and ready.messages_after_sync
    raft.retract(ready)
    raft.step("a", AppendEntries(2, 3, 2, (Entry(2, 4, data=b"y"),), 2))
    again = raft.ready()
    assert [entry.index for entry in entries_of(again)] == [3, 4]
    assert [envelope.message.match_index for envelope in again.messages_after_sync] == [3, 4]


def test_the_number_of_messages_in_flight_is_bounded() -> None:
    """Thesis, section 10.2.2, flow control."""
    network = led()
    network.holding = lambda packet: packet.sender == "b"
    for number in range(20):
        network.propose(b"%d" % number)
    network.settle()
    progress = network["a"].progress["b"]
    assert len(progress.inflight) == SETTINGS.max_inflight_messages
    network.release()
    assert progress.match_index == network["a"].log.last_index and not progress.inflight and not progress.inflight_bytes


def test_the_bytes_in_flight_are_bounded() -> None:
    """Thesis, section 10.2.2, flow control. One message may exceed the bound, since any entry must fit."""
    network = led()
    network.holding = lambda packet: packet.sender == "b"
    for _ in range(9):
        network.propose(b"." * 1500)
    network.settle()
    progress = network["a"].progress["b"]
    assert SETTINGS.max_inflight_bytes <= progress.inflight_bytes <= SETTINGS.max_inflight_bytes + 1628
    network.release()
    assert progress.match_index == network["a"].log.last_index


def test_entries_are_sent_in_batches_of_bounded_size() -> None:
    """Thesis, section 10.2.2, batching."""
    network = led()
    for number in range(30):
        network["a"].propose([b"%d" % number])
    network.settle()
    sizes = [sum(map(entry_bytes, p.message.entries)) for p in network.sent if is_append(p)]
    assert max(sizes) <= SETTINGS.max_append_bytes
    assert len([p for p in network.sent if is_append(p) and p.to == "b" and len(p.message.entries) > 1]) >= 7


def test_a_lost_message_is_noticed_with_the_next_one() -> None:
    """Paper, section 5.3: the follower rejects the gap, and the leader probes."""
    network = led()
    network.holding = lambda packet: packet.to == "b" and is_append(packet)
    network.propose(b"lost")
    network.settle()
    network.held.clear()
    network.holding = lambda packet: False
    network.propose(b"next")
    network.settle()
    assert network["a"].progress["b"].match_index == network["a"].log.last_index


def test_a_lost_last_message_is_repeated_within_an_election_timeout() -> None:
    """Paper, section 5.3: "the leader retries AppendEntries RPCs indefinitely"."""
    network = led()
    network.holding = lambda packet: packet.to == "b" and is_append(packet)
    network.propose(b"lost")
    network.settle()
    network.held.clear()
    network.holding = lambda packet: False
    network.tick(count=ELECTION_TICKS + SETTINGS.heartbeat_ticks)
    assert network["a"].progress["b"].match_index == network["a"].log.last_index


def test_a_leader_waits_after_a_lost_message_and_probes_at_once_over_a_new_link() -> None:
    """Messages on the old link may be lost. A link that accepts nothing gets no more messages."""
    network = led()
    network.holding = lambda packet: packet.to == "b" and is_append(packet)
    network.propose(b"x")
    network.settle()
    network.held.clear()
    leader = network["a"]
    leader.message_lost("b")
    network.flush("a")
    assert not network.held
    leader.link_up("b")
    network.flush("a")
    assert len(network.held) == 1
    for unknown in ("z", "a"):
        leader.link_up(unknown)
        leader.link_lost(unknown)
        leader.message_lost(unknown)
        leader.snapshot_failed(unknown)
    network.release()
    assert leader.progress["b"].match_index == leader.log.last_index


def test_a_follower_whose_disk_has_lost_synced_entries_gets_them_again() -> None:
    """Some disks keep synced data in a volatile cache, and lose it when the power fails."""
    network = led()
    network.write(b"x")
    network.write(b"y")
    network.crash("b")
    del network.servers["b"].disk.entries[-1]
    network.check = lambda server: None  # type: ignore[method-assign]  # the checks assume that disks keep what they have synced
    network.start("b")
    network["a"].link_up("b")
    network.read("a")  # sends a heartbeat at once
    network.settle()
    network.write(b"z")
    assert network.servers["b"].disk.entries == network.servers["a"].disk.entries


def test_committed_entries_are_applied_in_slices() -> None:
    """Between them, the driver can read from its links."""
    network = led()
    for number in range(8):
        network["a"].propose([b"%d" % number])
    network.holding = lambda packet: packet.sender == "a"
    network.flush("a")
    raft = network["b"]
    raft.step("a", AppendEntries(2, 2, 2, network.servers["a"].disk.entries[2:], 10))
    slices = []
    while raft.has_ready():
        ready = raft.ready()
        slices.append(len(ready.committed))
        raft.advance(ready)
    assert slices == [0, 3, 3, 2], "first they are written to disk"


def test_an_idle_core_needs_no_work() -> None:
    """Otherwise the driver would never sleep."""
    network = led()
    assert not any(network[node_id].has_ready() for node_id in "abc")
    assert not network["a"].ready().messages_before_sync


@pytest.mark.parametrize("point", ["before hard state", "before snapshot", "before replies", "before apply"])
def test_a_follower_that_crashes_while_it_writes_keeps_all_acknowledged_entries(point: str) -> None:
    """Paper, section 5.3 and figure 2."""
    network = led()
    network.write(b"first")
    network.crash_point = lambda server, here: server.node_id == "b" and here == point
    network.isolate("c")
    index = network.propose(b"second")
    network.settle()
    network.crash_point = lambda server, here: False
    acknowledged = network["a"].progress["b"].match_index
    network.start("b")
    assert network["b"].log.last_index >= acknowledged
    assert (acknowledged == index) == (point == "before apply")
    network.wait_for(lambda: network["a"].commit_index == index, 2 * LONG_ELECTION_TICKS)


def test_a_ready_cannot_be_finished_after_its_entries_were_replaced() -> None:
    """The new entries are not on disk yet. If they counted as durable, a crash could lose them."""
    network = led()
    raft = network["a"]
    raft.propose([b"x"])
    raft.advance(raft.ready())
    ready = raft.ready()
    last = entries_of(ready)[-1]
    raft.step("b", AppendEntries(3, last.index - 1, 2, (Entry(3, last.index),), 0))
    with pytest.raises(AssertionError, match="the log changed between"):
        raft.advance(ready)


def test_a_follower_that_lags_far_behind_gets_its_entries_a_few_at_a_time() -> None:
    """Encoding megabytes of entries at once would block the leader, and decoding them would block the follower."""
    leader = led()["a"]
    leader.settings = RaftSettings()
    leader.propose([b"." * 100] * (8 * MAX_BATCH_ENTRIES))
    counts = []
    while leader.has_ready():
        ready = leader.ready()
        sent = [envelope.message for envelope in ready.messages_before_sync if envelope.to == "b"]
        assert len(sent) <= 2
        counts += [len(message.entries) for message in sent]
        leader.advance(ready)
    assert counts == [MAX_BATCH_ENTRIES] * 8


def write_in_a_loop(network: RaftNetwork, count: int = 3 * BUSY_COMMITS) -> list[int]:
    """Commit entries one by one within a tick. Return how many of them each follower does not know to be committed."""
    for _ in range(count):
        index = network.propose(b"x")
        network.settle()
    assert network["a"].commit_index == index
    return [index - network[node_id].commit_index for node_id in "bc"]


def test_a_busy_leader_announces_a_commit_with_the_next_entries_or_at_the_next_tick() -> None:
    network = led()
    assert write_in_a_loop(network) == [1, 1]
    before = len(network.sent)
    write_in_a_loop(network, 1)
    assert [type(packet.message) for packet in network.sent[before:]] == [AppendEntries] * 2 + [AppendReply] * 2
    network.tick("a")
    assert network["b"].last_applied == network["c"].last_applied == network["a"].commit_index


def test_a_leader_that_is_no_longer_busy_announces_each_commit_at_once() -> None:
    network = led()
    write_in_a_loop(network)
    network.tick("a", count=4)
    assert write_in_a_loop(network, BUSY_COMMITS) == [0, 0]


def test_a_follower_with_waiting_clients_learns_of_each_commit_at_once() -> None:
    network = led()
    write_in_a_loop(network)
    before = len(network.sent)
    for _ in range(2 * AWAITING_TICKS):
        network["c"].await_commits()
        assert write_in_a_loop(network, BUSY_COMMITS + 1) == [1, 0]
        network.tick()
    assert sum(isinstance(packet.message, ReadIndexRequest) for packet in network.sent[before:]) == 4
    network.tick(count=AWAITING_TICKS)
    assert write_in_a_loop(network) == [1, 1]


def test_a_read_on_a_follower_of_a_busy_leader_waits_for_no_tick() -> None:
    network = led()
    write_in_a_loop(network)
    read = network.read("c")
    network.settle()
    assert network.servers["c"].reads_done == {read: network["a"].commit_index}


def test_an_encoding_is_kept_until_each_follower_has_the_entries() -> None:
    network = led()
    network.holding = lambda packet: is_append(packet) and packet.to == "c"
    network["a"].propose([b"x"], lambda _entries: b"encoded")
    network.tick(count=2)
    assert network["b"].log.last_index == network["a"].log.last_index
    assert network["a"].log.has_encoded
    assert not network["b"].log.has_encoded
    network.release()
    network.tick()
    assert not any(server.raft.log.has_encoded for server in network.up)


def test_no_encoding_is_kept_for_a_follower_that_is_down() -> None:
    network = led()
    network.crash("c")
    network["a"].propose([b"x"], lambda _entries: b"encoded")
    network.tick(count=ELECTION_TICKS + 1)
    assert not network["a"].log.has_encoded
    network.start("c")
    network.wait_for(lambda: network.servers["c"].commands == [b"x"])


def test_an_encoding_is_kept_until_it_is_saved() -> None:
    raft = led("a")["a"]
    raft.propose([b"x"], lambda _entries: b"encoded")
    raft.tick()
    assert [batch.encoded for batch in raft.log.unstable(1 << 20)] == [b"encoded"]
