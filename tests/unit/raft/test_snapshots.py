"""Log compaction and InstallSnapshot (paper, section 7)."""

from __future__ import annotations

from minicloud.raft.entries import Entry, SnapshotMeta
from minicloud.raft.messages import AppendEntries, AppendReply, InstallSnapshot, InstallSnapshotReply
from minicloud.raft.progress import Mode
from tests.unit.raft.network import ELECTION_TICKS, LONG_ELECTION_TICKS, Packet, RaftNetwork, voters


def is_snapshot(packet: Packet) -> bool:
    return isinstance(packet.message, InstallSnapshot)


def just_elected(node_ids: str = "abc") -> RaftNetwork:
    network = RaftNetwork(node_ids)
    network.elect("a")
    return network


def lagging_follower() -> RaftNetwork:
    """Return a cluster whose leader has compacted entries that ``c`` missed."""
    network = just_elected()
    network.isolate("c")
    for number in range(6):
        network.write(b"%d" % number)
    network.take_snapshot("a")
    return network


def catch_up(network: RaftNetwork, limit: int = 4 * LONG_ELECTION_TICKS) -> None:
    leader = network.elected()
    network.wait_for(lambda: leader.progress["c"].match_index == leader.log.last_index, limit)
    network.heartbeat()


def test_a_follower_that_needs_compacted_entries_gets_a_snapshot() -> None:
    """Section 7. It never gets an AppendEntries that skips the compacted entries."""
    network = lagging_follower()
    before = len(network.sent)
    network.heal()
    network.settle()
    catch_up(network)
    to_c = [packet.message for packet in network.sent[before:] if packet.to == "c"]
    base = network["a"].log.base_index
    assert sum(isinstance(message, InstallSnapshot) for message in to_c) == 1
    assert all(message.prev_log_index >= base for message in to_c if isinstance(message, AppendEntries))
    assert network.servers["c"].state == network.servers["a"].state
    assert network.servers["c"].disk.snapshot == network["a"].snapshot
    network.write(b"more")
    assert network.servers["c"].commands[-1] == b"more"


def test_a_server_restarts_from_its_snapshot_and_the_later_entries() -> None:
    """Section 7: with and without entries kept from before the snapshot."""
    for keep in (0, 3):
        network = just_elected()
        for number in range(8):
            network.write(b"%d" % number)
        network.take_snapshot("b", keep)
        network.write(b"later")
        state, last = network.servers["b"].state, network["b"].log.last_index
        network.restart("b")
        assert network["b"].log.last_index == last and network["b"].configuration == voters("abc")
        network.heartbeat()
        assert network.servers["b"].state == state


def test_entries_kept_from_before_the_snapshot_save_a_slow_follower_from_needing_it() -> None:
    """Section 7."""
    network = just_elected()
    network.isolate("c")
    for number in range(4):
        network.write(b"%d" % number)
    network.take_snapshot("a", keep=6)
    network.heal()
    catch_up(network)
    assert not any(map(is_snapshot, network.sent))


def test_a_silent_follower_gets_no_snapshot() -> None:
    """Section 7: a snapshot is large, and would be sent to a dead follower in vain."""
    network = just_elected()
    network.crash("c")
    for number in range(4):
        network.write(b"%d" % number)
    network.tick(count=2 * ELECTION_TICKS)
    network.take_snapshot("a")
    network["a"].link_up("c")
    network.tick(count=2 * LONG_ELECTION_TICKS)
    assert not any(map(is_snapshot, network.sent))
    network.start("c")
    catch_up(network)
    assert network.servers["c"].state == network.servers["a"].state


def test_a_failed_snapshot_is_requested_again() -> None:
    """Section 7."""
    network = lagging_follower()
    network.resends_snapshots = False
    network.holding = is_snapshot
    network.heal()
    network.tick(count=LONG_ELECTION_TICKS)
    (packet,) = network.held
    network.held.clear()
    network["a"].snapshot_failed("c")
    network["a"].snapshot_failed("b")
    network.holding = lambda packet: False
    catch_up(network)
    assert packet.message.snapshot == network["a"].snapshot
    assert network["a"].progress["b"].mode is Mode.REPLICATE


def test_a_follower_gets_no_entries_while_it_receives_a_snapshot() -> None:
    """Section 7. A new link or a lost message does not change that."""
    network = lagging_follower()
    network.holding = is_snapshot
    network.heal()
    network.tick(count=LONG_ELECTION_TICKS)
    before = len(network.sent)
    network["a"].link_up("c")
    network["a"].message_lost("c")
    network.write(b"x")
    assert not any(p.to == "c" and isinstance(p.message, AppendEntries) for p in network.sent[before:])
    assert len(network.held) == 1, "the snapshot is not sent again"
    network.release()
    catch_up(network)
    assert network.servers["c"].state == network.servers["a"].state


def test_a_follower_catches_up_though_the_leader_compacts_its_log_while_it_sends_a_snapshot() -> None:
    """Section 7: the follower acknowledges the old snapshot, then gets a newer one."""
    network = lagging_follower()
    network.resends_snapshots = False
    network.holding = is_snapshot
    network.heal()
    network.tick(count=LONG_ELECTION_TICKS)
    for number in range(6):
        network.write(b"later %d" % number)
    network.take_snapshot("a")
    network.release()
    catch_up(network)
    assert network.servers["c"].state == network.servers["a"].state


def test_a_follower_that_took_long_to_load_a_snapshot_still_lacks_the_later_entries() -> None:
    network = lagging_follower()
    follower, snapshot = network["c"], network["a"].snapshot
    assert snapshot is not None
    follower.step("a", AppendEntries(2, 20, 2, (), 20))
    for _ in range(10):
        follower.tick_count += LONG_ELECTION_TICKS
        follower.step("a", InstallSnapshot(2, snapshot, 0, b"", 1))
    assert follower.catch_up_index == 20
    follower.tick_count += 10 * LONG_ELECTION_TICKS
    assert follower.catch_up_index == follower.commit_index, "it does not wait for ever for entries that never arrive"


def test_a_repeated_snapshot_is_acknowledged_but_not_installed_again() -> None:
    network = lagging_follower()
    network.heal()
    network.settle()
    catch_up(network)
    (packet,) = filter(is_snapshot, network.sent)
    replies = network.step("c", "a", packet.message)
    assert replies == [AppendReply(2, True, network["c"].commit_index)]
    assert network.servers["c"].state == network.servers["a"].state


def test_a_snapshot_within_the_log_only_commits_its_entries() -> None:
    """Figure 13, step 6: the later entries may have been acknowledged, so they are kept."""
    network = just_elected()
    network.isolate("b")
    entries = tuple(Entry(2, index, data=b"%d" % index) for index in range(3, 7))
    for number in range(3, 7):
        network.propose(b"%d" % number)
    network.settle()
    raft, index = network["b"], 6
    network.step("b", "a", AppendEntries(2, 2, 2, entries, 2))
    meta = SnapshotMeta(index - 1, 2, voters("abc"), 1)
    assert not raft.snapshot_received(meta)
    assert (raft.commit_index, raft.log.last_index) == (index - 1, index)
    network.flush("b")
    assert len(network.servers["b"].commands) == 3


def test_a_snapshot_replaces_a_conflicting_log() -> None:
    """Figure 13, step 7: the whole log is discarded with its configurations."""
    network = just_elected()
    network.isolate("a")
    for number in range(9):
        network.propose(b"lost %d" % number, "a")
    network["a"].change_configuration(voters("ab"))
    network.flush("a")
    network.elect("b")
    for number in range(4):
        network.write(b"%d" % number)
    network.take_snapshot("b")
    network.heal()
    leader = network.elected()
    network.wait_for(lambda: leader.progress["a"].match_index == leader.log.last_index, 4 * LONG_ELECTION_TICKS)
    network.heartbeat()
    assert network.servers["a"].state == network.servers["b"].state
    assert network["a"].configuration == voters("abc")
    assert network["a"].log.base_index == leader.log.base_index


def test_a_snapshot_older_than_the_log_changes_nothing() -> None:
    network = lagging_follower()
    network.heal()
    network.settle()
    catch_up(network)
    raft = network["c"]
    before = (raft.commit_index, raft.log.base_index, raft.log.last_index)
    assert not raft.snapshot_received(SnapshotMeta(3, 2, voters("abc"), 1))
    assert (raft.commit_index, raft.log.base_index, raft.log.last_index) == before
    assert network.servers["a"].disk.snapshot is not None
    raft_a = network["a"]
    raft_a.snapshot_taken(SnapshotMeta(3, 2, voters("abc"), 1), 3)
    assert raft_a.snapshot == network.servers["a"].disk.snapshot


def test_a_snapshot_completed_after_its_leader_is_gone_is_installed() -> None:
    """Section 7: its entries are committed, whoever leads now."""
    network = lagging_follower()
    network.blocked.clear()
    network.holding = is_snapshot
    network.tick(count=LONG_ELECTION_TICKS)
    message = network.held.pop(0).message
    network.isolate("c")
    network.tick(count=LONG_ELECTION_TICKS + 1)
    raft = network["c"]
    assert raft.leader_id is None
    network.servers["c"].received_state = network.servers["a"].disk.snapshot_state
    assert raft.snapshot_received(message.snapshot)
    network.flush("c")
    assert network.servers["c"].commands == [b"%d" % number for number in range(6)]


def test_a_chunk_of_an_older_term_is_rejected() -> None:
    """Figure 13, step 1."""
    network = just_elected()
    meta = SnapshotMeta(9, 1, voters("abc"), 1)
    assert network.step("b", "c", InstallSnapshot(1, meta, 0, b"", 0)) == [InstallSnapshotReply(2, 9, 0)]
    assert network["b"].log.base_index == 0


def test_a_response_to_a_chunk_shows_that_the_follower_is_alive() -> None:
    """Thesis, section 6.2."""
    network = just_elected()
    network["a"].tick_count += 5
    network["a"].step("b", InstallSnapshotReply(2, 9, 0))
    assert network["a"].progress["b"].last_contact_tick == network["a"].tick_count
    network["a"].step("stranger", InstallSnapshotReply(2, 9, 0))
    assert "stranger" not in network["a"].progress


def test_compaction_never_causes_endless_work_for_a_silent_follower() -> None:
    """The leader waits for its next response, whatever was sent before."""
    network = just_elected()
    network.holding = lambda packet: packet.sender == "c"
    for number in range(12):
        network.propose(b"%d" % number + b"." * 500)
        network.settle()
    network["a"].tick_count += ELECTION_TICKS
    for node_id in "b":
        network["a"].progress[node_id].last_contact_tick = network["a"].tick_count
    network.take_snapshot("a")
    network["a"].progress["c"].inflight.clear()
    network["a"].progress["c"].inflight_bytes = 0
    network.flush("a")
    assert not network["a"].has_ready()


def test_a_server_can_lead_after_it_installed_a_snapshot() -> None:
    """Section 7: the term of its last entry is the snapshot's term."""
    network = lagging_follower()
    network.heal()
    network.settle()
    catch_up(network)
    network.elect("c")
    network.write(b"by c")
    assert network.servers["a"].commands[-1] == b"by c"
