"""Linearizable reads (thesis, section 6.4)."""

from __future__ import annotations

import pytest

from minicloud.raft.messages import (
    AppendEntries,
    AppendReply,
    Heartbeat,
    HeartbeatReply,
    ReadIndexReply,
    ReadIndexRequest,
)
from minicloud.raft.role import Role
from tests.unit.raft.network import ELECTION_TICKS, LONG_ELECTION_TICKS, Packet, RaftNetwork, learner, led, voters


def is_heartbeat(packet: Packet) -> bool:
    return isinstance(packet.message, Heartbeat)


@pytest.mark.parametrize("node_id", ["a", "b"])
def test_a_read_returns_everything_committed_before_it(node_id: str) -> None:
    """Thesis, section 6.4. A follower asks the leader for the read index."""
    network = led()
    index = network.propose(b"x")
    network.settle()
    read = network.read(node_id)
    network.settle()
    assert network.servers[node_id].reads_done == {read: index}
    assert network.servers[node_id].commands == [b"x"]


def test_a_learner_serves_reads() -> None:
    """Thesis, section 6.4: any server that applies the log can serve reads."""
    network = led(non_members="d")
    network.change(network["a"].configuration.with_member(learner("d")))
    network.heartbeat()
    read = network.read("d")
    network.settle()
    assert read in network.servers["d"].reads_done


def test_a_single_server_serves_reads_alone() -> None:
    """Thesis, section 6.4: one is a majority of one."""
    network = RaftNetwork("a")
    network.tick()
    read = network.read("a")
    assert read in network.servers["a"].reads_done


def test_one_round_serves_all_waiting_reads_and_later_reads_wait_for_the_next() -> None:
    """Thesis, section 6.4: a heartbeat round proves nothing for reads that came after its start."""
    network = led()
    network.holding = is_heartbeat
    first = network.read("a")
    others = [network.read("a") for _ in range(5)]
    assert len(network.held) == 2
    network["a"].step("b", HeartbeatReply(2, network["a"].reads.round))
    network.flush("a")
    assert list(network.servers["a"].reads_done) == [first]
    assert [packet.to for packet in network.held[2:]] == ["b"]
    network.release()
    assert list(network.servers["a"].reads_done) == [first, *others]


def asked_for_a_read(network: RaftNetwork) -> list[str]:
    """Read on the leader, and return the nodes that it has asked."""
    before = len(network.sent)
    read = network.read("a")
    network.settle()
    assert read in network.servers["a"].reads_done
    return [packet.to for packet in network.sent[before:] if is_heartbeat(packet)]


@pytest.mark.parametrize(("node_ids", "majority"), [("abc", ["b"]), ("abcd", ["b", "c"]), ("abcde", ["b", "c"])])
def test_only_the_first_round_of_a_tick_asks_more_than_a_majority(node_ids: str, majority: list[str]) -> None:
    network = led(node_ids)
    for _ in range(2):
        assert asked_for_a_read(network) == list(node_ids[1:])
        assert asked_for_a_read(network) == asked_for_a_read(network) == majority
        network.tick("a")


def test_a_silent_voter_delays_one_read_until_the_next_tick() -> None:
    network = led()
    asked_for_a_read(network)
    network.holding = lambda packet: packet.to == "b"
    read = network.read("a")
    network.settle()
    assert read not in network.servers["a"].reads_done
    network.tick("a")
    assert read in network.servers["a"].reads_done
    assert asked_for_a_read(network) == ["c"]


def test_a_round_outlasts_the_removal_of_the_voter_that_it_asked() -> None:
    network = led()
    asked_for_a_read(network)
    network.isolate("b")
    read = network.read("a")
    network.change(network["a"].configuration.without("b"))
    network.tick("a")
    assert read in network.servers["a"].reads_done


def test_a_round_whose_heartbeats_were_lost_is_confirmed_by_later_ones() -> None:
    """Thesis, section 6.4: any later response of the same term proves as much."""
    network = led()
    network.isolate("a")
    read = network.read("a")
    network.settle()
    network.heal()
    network.heartbeat()
    assert read in network.servers["a"].reads_done


def test_an_acknowledged_append_also_confirms_leadership() -> None:
    """Thesis, section 6.4."""
    network = led()
    network.holding = is_heartbeat
    read = network.read("a")
    network.propose(b"x")
    network.settle()
    assert read in network.servers["a"].reads_done


def test_a_read_waits_until_the_new_leaders_no_op_is_committed() -> None:
    """Thesis, section 6.4, step 1: before that, the leader may not know the latest commit index."""
    network = led()
    network.holding = lambda packet: (
        isinstance(packet.message, AppendReply | Heartbeat) and "b" in (packet.to, packet.sender)
    )
    index = network.propose(b"x")
    network.settle()
    leader = network.elect("b")
    assert leader.commit_index < index, "the entry is committed, but the new leader cannot know that"
    read = network.read("b")
    network.settle()
    network.heartbeat()
    assert not network.servers["b"].reads_done
    network.release()
    assert network.servers["b"].reads_done[read] > index


def test_a_leader_that_commits_nothing_serves_no_read() -> None:
    """Thesis, section 6.4, step 1."""
    network = led()
    network.holding = lambda packet: isinstance(packet.message, AppendEntries)
    leader = network.elect("b")
    network.read("b")
    network.tick(count=LONG_ELECTION_TICKS)
    assert leader.role is Role.LEADER and not network.servers["b"].reads_done


def test_a_repeated_read_gets_a_new_read_index() -> None:
    """Thesis, section 6.4: the late response to the first attempt is ignored."""
    network = led()
    network.holding = lambda packet: isinstance(packet.message, ReadIndexReply)
    first = network.read("b")
    network.settle()
    network.tick(count=ELECTION_TICKS)
    assert network.servers["b"].reads_aborted == {first}
    index = network.write(b"x")
    second = network.read("b")
    network.settle()
    network.release()
    assert network.servers["b"].reads_done == {second: index}


def test_a_deposed_leader_serves_none_of_its_waiting_reads() -> None:
    """Thesis, section 6.4: a new leader may have committed more."""
    network = led()
    network.isolate("a")
    reads = {network.read("a") for _ in range(3)}
    network.settle()
    network.elect("b")
    network.write(b"newer")
    network.heal()
    network.heartbeat()
    network.tick(count=LONG_ELECTION_TICKS)
    assert network["a"].role is Role.FOLLOWER
    assert network.servers["a"].reads_aborted == reads and not network.servers["a"].reads_done


def test_a_leader_without_a_majority_serves_no_reads() -> None:
    """Thesis, section 6.2 and 6.4."""
    network = led()
    network.isolate("a")
    read = network.read("a")
    network.tick("a", count=ELECTION_TICKS + 1)
    assert network.servers["a"].reads_aborted == {read} and network.read("a") is None


def test_a_restarted_node_serves_reads_only_after_it_has_replayed_its_log() -> None:
    """Thesis, section 6.4, step 4: a read waits until the store has applied its read index."""
    network = led()
    for number in range(5):
        index = network.write(b"%d" % number)
    network.restart("b")
    assert network.read("b") is None, "no leader is known yet"
    network.holding = lambda packet: packet.to == "b" and isinstance(packet.message, Heartbeat | AppendEntries)
    network["b"].step("a", Heartbeat(2, 0))
    network.flush("b")
    read = network.read("b")
    network.settle()
    assert network.servers["b"].reads_waiting == {read: index} and not network.servers["b"].reads_done
    network.release()
    network.heartbeat()
    assert network.servers["b"].reads_done == {read: index}
    assert len(network.servers["b"].commands) == 5


def test_a_server_that_does_not_lead_rejects_a_read() -> None:
    """Thesis, section 6.4. The follower that asked can then ask another server."""
    network = led()
    assert network.step("b", "c", ReadIndexRequest(2, 77)) == [ReadIndexReply(2, 77, 0)]
    network.holding = lambda packet: isinstance(packet.message, ReadIndexRequest)
    read = network.read("b")
    network.step("b", "a", ReadIndexReply(2, read, 0))
    assert network.servers["b"].reads_aborted == {read}
    network.step("b", "a", ReadIndexReply(2, read, 3))
    assert not network.servers["b"].reads_done


def test_a_followers_reads_are_aborted_as_soon_as_its_leader_is_replaced() -> None:
    """Thesis, section 6.4."""
    network = led()
    network.holding = lambda packet: isinstance(packet.message, ReadIndexRequest)
    read = network.read("b")
    network.elect("c")
    assert network.servers["b"].reads_aborted == {read}


def test_a_heartbeat_response_of_an_earlier_term_confirms_nothing() -> None:
    """Thesis, section 6.4: a restarted leader counts its rounds from 1 again, so only the term shows that a response is old."""
    network = led()
    network.read("a")
    network.holding = is_heartbeat
    network.elect("b")
    network.elect("a")
    network.read("a")
    round_number = network["a"].reads.round
    network.step("a", "b", HeartbeatReply(2, round_number))
    assert network["a"].reads.confirmed_round < round_number


def test_reads_are_served_once_the_voter_that_they_waited_for_is_removed() -> None:
    """Thesis, sections 4.1 and 6.4: a majority of the new configuration has already confirmed the round."""
    network = led("ab")
    network.isolate("b")
    reads = [network.read("a"), network.read("a")]
    network.settle()
    assert not network.servers["a"].reads_done
    network.change(network["a"].configuration.without("b"))
    assert list(network.servers["a"].reads_done) == reads


def test_reads_are_served_if_a_majority_of_the_remaining_voters_had_confirmed() -> None:
    """Thesis, sections 4.1 and 6.4."""
    network = led("abcd")
    network.isolate("c", "d")
    read = network.read("a")
    network.settle()
    assert not network.servers["a"].reads_done
    network.change(network["a"].configuration.without("d"))
    assert read in network.servers["a"].reads_done


def needs_a_round(network: RaftNetwork, node_id: str) -> bool:
    """Read on a follower, and return whether the leader has asked anybody else."""
    before = network["a"].reads.round
    read = network.read(node_id)
    network.settle()
    assert read in network.servers[node_id].reads_done
    return network["a"].reads.round > before


@pytest.mark.parametrize(("node_ids", "expected"), [("ab", False), ("abc", False), ("abcd", True), ("abcde", True)])
def test_a_followers_read_needs_no_round_if_it_is_a_majority_with_the_leader(node_ids: str, expected: bool) -> None:
    assert needs_a_round(led(node_ids), "b") == expected


@pytest.mark.parametrize(("node_ids", "expected"), [("a", False), ("ab", True), ("abc", True)])
def test_a_learners_read_needs_a_round_unless_the_leader_is_the_only_voter(node_ids: str, expected: bool) -> None:
    network = led(node_ids, non_members="x")
    network.change(network["a"].configuration.with_member(learner("x")))
    network.heartbeat()
    assert needs_a_round(network, "x") == expected


@pytest.mark.parametrize(
    ("before", "after", "short"),
    [
        ("ab", "abc", "bc"),
        ("abc", "abcd", ""),
        ("abcd", "abc", "bc"),
        ("abc", "ab", "b"),
        ("abc", "bc", ""),
        ("abcd", "bcd", ""),
        ("ab", "b", "b"),
    ],
)
def test_an_uncommitted_change_decides_who_is_a_majority_with_the_leader(before: str, after: str, short: str) -> None:
    network = led(before)
    network.holding = lambda packet: True
    network.change(voters(after))
    leader = network["a"]
    assert leader.commit_index < leader.configuration_index
    for number, node_id in enumerate("bcd", 1):
        sent = network.step("a", node_id, ReadIndexRequest(leader.current_term, number))
        assert (ReadIndexReply(leader.current_term, number, leader.commit_index) in sent) == (node_id in short)


def test_a_new_leader_answers_no_followers_read_before_it_has_committed_in_its_term() -> None:
    """Until then, it may not know that its predecessor has committed a write."""
    network = led()
    network.holding = lambda packet: packet.sender != "a"
    index = network.propose(b"acknowledged")
    network.settle()
    network.holding = lambda packet: True
    for reply in list(network.held):
        network.deliver(reply)
    assert network["a"].commit_index == index
    network.crash("a")
    network.held.clear()

    network.holding = lambda packet: isinstance(packet.message, AppendReply)
    assert network.elect("b").commit_index < index
    read = network.read("c")
    network.settle()
    assert not any(isinstance(packet.message, ReadIndexReply) for packet in network.sent)
    network.release()
    network.heartbeat()
    assert network.servers["c"].reads_done[read] > index


def test_a_request_of_another_term_gets_no_read_index() -> None:
    network = led()
    term = network["a"].current_term
    assert network.step("a", "b", ReadIndexRequest(term - 1, 1)) == []
    assert network.step("a", "b", ReadIndexRequest(term + 1, 2)) == []
    assert network.step("a", "c", ReadIndexRequest(term + 1, 3)) == [ReadIndexReply(term + 1, 3, 0)]
