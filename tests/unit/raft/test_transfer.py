"""Leadership transfers (thesis, section 3.10)."""

from __future__ import annotations

import pytest

from minicloud.raft import membership
from minicloud.raft.entries import Entry, EntryKind
from minicloud.raft.errors import LeaderOnly, Rejected, TransferPending
from minicloud.raft.messages import AppendEntries, AppendReply, TimeoutNow, VoteRequest
from minicloud.raft.role import Role
from tests.unit.raft.network import ELECTION_TICKS, RaftNetwork, learner, led, voters


def test_leadership_is_transferred_without_a_timeout() -> None:
    """Section 3.10: this takes a few messages, and not a single tick."""
    network = led()
    network.propose(b"before")
    assert network["a"].transfer_leadership("b") == "b"
    with pytest.raises(TransferPending):
        network["a"].propose([b"during"])
    network.settle()
    assert network.elected().node_id == "b" and network["a"].role is Role.FOLLOWER
    assert network["a"].transfer_target is None
    network.write(b"after")
    assert network.servers["c"].commands == [b"before", b"after"]


def test_the_target_first_gets_all_missing_entries() -> None:
    """Section 3.10, step 2."""
    network = led()
    network.holding = lambda packet: packet.to == "b" and isinstance(packet.message, AppendEntries)
    network.propose(b"x")
    network.settle()
    network["a"].transfer_leadership("b")
    network.settle()
    assert not any(isinstance(packet.message, TimeoutNow) for packet in network.sent)
    network.release()
    assert network.elected().node_id == "b"


@pytest.mark.parametrize("lost", [TimeoutNow, AppendReply])
def test_a_transfer_is_given_up_after_one_election_timeout(lost: type) -> None:
    """Section 3.10: then the old leader accepts proposals again."""
    network = led()
    network.holding = lambda packet: packet.to == "b" and isinstance(packet.message, AppendEntries)
    network.propose(b"x")
    network.settle()
    network.held.clear()
    network.holding = lambda packet: isinstance(packet.message, lost) and "b" in (packet.sender, packet.to)
    network["a"].link_up("b")
    network["a"].transfer_leadership("b")
    network.tick("a", "c", count=ELECTION_TICKS - 1)
    assert network["a"].transfer_target == "b"
    network.tick("a", "c")
    assert network["a"].transfer_target is None and network["a"].role is Role.LEADER
    network.write(b"y")
    assert network.servers["c"].commands == [b"x", b"y"]


def test_without_a_target_the_voter_with_the_longest_log_is_chosen() -> None:
    """Section 3.10. Silent voters are not considered."""
    network = led("abcde")
    network.holding = lambda packet: packet.to in "be" and isinstance(packet.message, AppendEntries)
    network.write(b"x")
    network.crash("c")
    network.tick(count=ELECTION_TICKS + 1)
    assert [network["a"].progress[node_id].match_index for node_id in "bcde"] == [2, 3, 3, 2]
    assert network["a"].transfer_leadership(None) == "d"
    network.release()
    assert network.elected().node_id == "d"


def test_after_a_transfer_whose_votes_are_lost_a_leader_is_soon_elected() -> None:
    """Section 3.10: the target has started a new term, so the old leader steps down, and an election follows."""
    network = led()
    network.holding = lambda packet: isinstance(packet.message, VoteRequest)
    network["a"].transfer_leadership("b")
    network.settle()
    network.held.clear()
    network.holding = lambda packet: False
    network.tick(count=3)
    network.wait_for_leader()
    network.write(b"x")
    assert network.servers["c"].commands == [b"x"]


def test_a_transfer_to_a_server_that_cannot_lead_is_rejected() -> None:
    """Section 3.10: to itself, a learner, a stranger, without another voter, or from a follower."""
    network = led("abc", non_members="d")
    network.change(network["a"].configuration.with_member(learner("d")))
    for target in ("a", "d", "z"):
        with pytest.raises(Rejected):
            network["a"].transfer_leadership(target)
    with pytest.raises(LeaderOnly):
        network["b"].transfer_leadership("c")
    alone = RaftNetwork("a")
    alone.tick()
    with pytest.raises(Rejected, match="No other voter"):
        alone["a"].transfer_leadership(None)


def test_a_transfer_rejects_other_transfers_and_membership_changes() -> None:
    """Section 3.10: new entries might not reach the next leader."""
    network = led(non_members="d")
    network.change(network["a"].configuration.with_member(learner("d")))
    assert network["a"].caught_up_learner() == learner("d")
    network.isolate("b")
    network["a"].transfer_leadership("b")
    with pytest.raises(TransferPending):
        network["a"].transfer_leadership("c")
    with pytest.raises(TransferPending):
        network["a"].change_configuration(voters("ab"))
    assert network["a"].caught_up_learner() is None


def test_a_candidate_or_leader_ignores_a_late_timeout_now() -> None:
    network = led()
    network.holding = lambda packet: isinstance(packet.message, VoteRequest)
    network["b"].step("a", TimeoutNow(2))
    network.flush("b")
    network["b"].step("a", TimeoutNow(3))
    assert (network["b"].role, network["b"].current_term) == (Role.CANDIDATE, 3)
    network["a"].step("b", TimeoutNow(2))
    assert network["a"].role is Role.LEADER


def test_a_transfer_ends_if_its_target_is_no_longer_a_voter() -> None:
    """Sections 3.10 and 4.1."""
    network = led()
    leader = network["a"]
    network.isolate("b")
    leader.transfer_leadership("b")
    index, term = leader.log.last_index + 1, leader.current_term
    leader.log.append([Entry(term, index, kind=EntryKind.CONFIGURATION, configuration=voters("ac"))])
    membership.follow_configuration(leader, leader.leading)
    assert leader.transfer_target is None
