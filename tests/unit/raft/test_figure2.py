"""One test for every rule of the paper's figure 2."""

from __future__ import annotations

import random

import pytest

from minicloud.raft.core import Raft
from minicloud.raft.entries import Entry, EntryKind, HardState
from minicloud.raft.errors import ProtocolViolation
from minicloud.raft.messages import (
    AppendEntries,
    AppendReply,
    Heartbeat,
    HeartbeatReply,
    Message,
    VoteReply,
    VoteRequest,
)
from minicloud.raft.role import Role
from tests.unit.raft.network import ELECTION_TICKS, LONG_ELECTION_TICKS, SETTINGS, RaftNetwork, entries_of, voters


def follower(*terms: int, current_term: int | None = None, voted_for: str = "") -> RaftNetwork:
    """Return one server of a cluster of three, whose log has entries of these terms after the first one."""
    network = RaftNetwork("a")
    disk = network.servers["a"].disk
    disk.entries = [Entry(1, 1, kind=EntryKind.CONFIGURATION, configuration=voters("abc"))]
    disk.entries += [Entry(term, index, data=b"%d" % index) for index, term in enumerate(terms, start=2)]
    disk.hard_state = HardState(current_term or disk.entries[-1].term, voted_for)
    network.restart("a")
    return network


def entries(first_index: int, *terms: int) -> tuple[Entry, ...]:
    return tuple(Entry(term, index, data=b"%d" % index) for index, term in enumerate(terms, start=first_index))


def reply_to(network: RaftNetwork, message: Message, sender: str = "b") -> Message:
    (reply,) = network.step("a", sender, message)
    return reply


def terms(network: RaftNetwork) -> list[int]:
    return [entry.term for entry in network.servers["a"].disk.entries]


# State


def test_term_and_vote_are_on_disk_before_the_reply_is_sent() -> None:
    """Persistent state: "updated on stable storage before responding to RPCs"."""
    network = follower()
    assert reply_to(network, VoteRequest(2, 9, 1)) == VoteReply(2, True)
    assert network.servers["a"].disk.hard_state == HardState(2, "b")


def test_entries_are_on_disk_before_they_are_acknowledged() -> None:
    """Persistent state: log[]."""
    network = follower()
    network["a"].step("b", AppendEntries(1, 1, 1, entries(2, 1), 0))
    ready = network["a"].ready()
    assert entries_of(ready) == [*entries(2, 1)]
    assert [type(envelope.message) for envelope in ready.messages_after_sync] == [AppendReply]
    assert not ready.messages_before_sync


def test_term_vote_and_log_survive_a_restart() -> None:
    """Persistent state."""
    network = follower(1, 2, current_term=3, voted_for="c")
    raft = network["a"]
    assert (raft.current_term, raft.voted_for, raft.log.last_index, raft.log.last_term) == (3, "c", 3, 2)


def test_commit_index_and_last_applied_start_at_zero() -> None:
    """Volatile state on all servers."""
    raft = follower(1, 1)["a"]
    assert (raft.commit_index, raft.last_applied) == (0, 0)


def test_a_new_leader_starts_with_next_index_after_its_log_and_match_index_zero() -> None:
    """Volatile state on leaders: "reinitialized after election"."""
    network = RaftNetwork()
    network.holding = lambda packet: isinstance(packet.message, AppendEntries)
    leader = network.elect("a")
    assert {(p.next_index, p.match_index) for p in leader.progress.values()} == {(2, 0)}


# AppendEntries RPC


def test_an_append_of_an_older_term_is_rejected() -> None:
    """AppendEntries, receiver 1."""
    network = follower(current_term=3)
    assert reply_to(network, AppendEntries(2, 1, 1, entries(2, 2), 0)) == AppendReply(3, False, 1)
    assert terms(network) == [1]


def test_an_append_is_rejected_if_the_log_lacks_the_previous_entry() -> None:
    """AppendEntries, receiver 2: the log is too short, or has another term there."""
    network = follower(1, 1)
    too_short = reply_to(network, AppendEntries(2, 9, 2, (), 0))
    other_term = reply_to(network, AppendEntries(2, 3, 2, (), 0))
    assert (too_short.success, too_short.match_index) == (False, 9)
    assert (other_term.success, other_term.match_index) == (False, 3)


def test_a_conflicting_entry_is_deleted_with_all_that_follow() -> None:
    """AppendEntries, receiver 3."""
    network = follower(1, 1, 1)
    assert reply_to(network, AppendEntries(2, 2, 1, entries(3, 2), 0)) == AppendReply(2, True, 3)
    assert terms(network) == [1, 1, 2]


def test_matching_entries_stay_and_new_ones_are_appended() -> None:
    """AppendEntries, receiver 4."""
    network = follower(1, 1)
    assert reply_to(network, AppendEntries(1, 1, 1, entries(2, 1, 1, 1), 0)) == AppendReply(1, True, 4)
    assert terms(network) == [1, 1, 1, 1]


def test_the_commit_index_follows_the_leaders_up_to_the_last_new_entry() -> None:
    """AppendEntries, receiver 5: min(leaderCommit, index of last new entry)."""
    network = follower(1, 1, 1)
    reply_to(network, AppendEntries(1, 1, 1, entries(2, 1), 9))
    assert network["a"].commit_index == 2
    reply_to(network, AppendEntries(1, 2, 1, entries(3, 1), 1))
    assert network["a"].commit_index == 2


# RequestVote RPC


def test_a_vote_request_of_an_older_term_is_rejected() -> None:
    """RequestVote, receiver 1."""
    assert reply_to(follower(current_term=3), VoteRequest(2, 9, 2)) == VoteReply(3, False)


def test_a_server_votes_for_one_candidate_in_a_term() -> None:
    """RequestVote, receiver 2: votedFor is null or candidateId. This survives a restart."""
    network = follower()
    assert reply_to(network, VoteRequest(2, 1, 1), "b").granted
    assert not reply_to(network, VoteRequest(2, 1, 1), "c").granted
    network.restart("a")
    assert not reply_to(network, VoteRequest(2, 1, 1), "c").granted
    assert reply_to(network, VoteRequest(2, 1, 1), "b").granted


@pytest.mark.parametrize(("index", "term", "granted"), [(4, 1, False), (2, 2, False), (3, 2, True), (2, 3, True)])
def test_a_candidate_with_an_older_log_gets_no_vote(index: int, term: int, granted: bool) -> None:
    """RequestVote, receiver 2, and section 5.4.1."""
    network = follower(1, 2)
    assert reply_to(network, VoteRequest(4, index, term)) == VoteReply(4, granted)


# Rules for all servers


def test_committed_entries_are_applied_once_and_in_order() -> None:
    """All servers: if commitIndex > lastApplied."""
    network = follower(1, 1, 1, 1, 1)
    reply_to(network, AppendEntries(1, 6, 1, (), 6))
    assert network["a"].last_applied == 6
    assert network.servers["a"].commands == [b"2", b"3", b"4", b"5", b"6"]


@pytest.mark.parametrize("message", [VoteRequest(9, 1, 1), VoteReply(9, False), AppendReply(9, False, 1)])
def test_a_message_of_a_newer_term_makes_any_server_a_follower(message: Message) -> None:
    """All servers: "If RPC request or response contains term T > currentTerm"."""
    network = follower()
    network.tick("a", count=LONG_ELECTION_TICKS)
    assert network["a"].role is Role.PRE_CANDIDATE
    network.step("a", "b", message)
    assert (network["a"].role, network["a"].current_term) == (Role.FOLLOWER, 9)


def test_a_leader_that_learns_of_a_newer_term_steps_down() -> None:
    """All servers. We make an exception for the term of a minority, see ``test_copies.py``."""
    network = RaftNetwork()
    leader = network.elect("a")
    for sender in "bc":
        network.step("a", sender, HeartbeatReply(leader.current_term + 1, 0))
    assert leader.role is Role.FOLLOWER and leader.leader_id is None


# Rules for followers and candidates


def test_a_follower_that_hears_no_leader_starts_an_election() -> None:
    """Followers: "If election timeout elapses without receiving AppendEntries … or granting vote"."""
    network = RaftNetwork()
    ticks = network.wait_for_leader()
    assert ELECTION_TICKS <= ticks <= LONG_ELECTION_TICKS


def test_a_heartbeat_or_a_granted_vote_delays_the_election() -> None:
    """Followers. All messages are of its own term: a new term alone would delay the election, too."""
    network = follower()
    for _ in range(4):
        network.tick("a", count=ELECTION_TICKS - 1)
        assert reply_to(network, VoteRequest(1, 9, 1)).granted
    for _ in range(4):
        network.tick("a", count=ELECTION_TICKS - 1)
        assert network["a"].role is Role.FOLLOWER
        reply_to(network, Heartbeat(1, 0))


def test_a_candidate_starts_a_new_term_votes_for_itself_and_requests_all_votes() -> None:
    """Candidates: on conversion. Its own vote is on disk before the requests are sent."""
    network = RaftNetwork()
    network.holding = lambda packet: isinstance(packet.message, VoteRequest)
    network.tick("a", count=LONG_ELECTION_TICKS)
    assert network.servers["a"].disk.hard_state == HardState(2, "a")
    assert [(packet.to, packet.message) for packet in network.held] == [
        ("b", VoteRequest(2, 1, 1)),
        ("c", VoteRequest(2, 1, 1)),
    ]


def test_a_majority_of_votes_elects_the_leader() -> None:
    """Candidates: two of five are too few, three are enough. Repeated votes count once."""
    network = RaftNetwork("abcde")
    network.holding = lambda packet: isinstance(packet.message, VoteRequest)
    network.tick("a", count=LONG_ELECTION_TICKS)
    for _ in range(3):
        network.step("a", "b", VoteReply(2, True))
    network.step("a", "c", VoteReply(2, False))
    assert network["a"].role is Role.CANDIDATE
    network.step("a", "d", VoteReply(2, True))
    assert network["a"].role is Role.LEADER


def test_a_candidate_follows_the_leader_of_its_term() -> None:
    """Candidates: "If AppendEntries RPC received from new leader"."""
    network = RaftNetwork()
    network.holding = lambda packet: isinstance(packet.message, VoteRequest)
    network.tick("a", count=LONG_ELECTION_TICKS)
    network.step("a", "b", AppendEntries(2, 1, 1, (), 0))
    assert (network["a"].role, network["a"].leader_id, network["a"].voted_for) == (Role.FOLLOWER, "b", "a")


def test_a_candidate_that_times_out_starts_another_election() -> None:
    """Candidates: "If election timeout elapses: start new election", after a pre-vote."""
    network = RaftNetwork()
    network.holding = lambda packet: isinstance(packet.message, VoteReply)
    network.tick("a", count=LONG_ELECTION_TICKS)
    assert (network["a"].role, network["a"].current_term) == (Role.CANDIDATE, 2)
    network.tick("a", count=LONG_ELECTION_TICKS)
    assert (network["a"].role, network["a"].current_term) == (Role.CANDIDATE, 3)


# Rules for leaders


def test_a_leader_sends_heartbeats_at_once_and_while_idle() -> None:
    """Leaders: "Upon election … repeat during idle periods to prevent election timeouts"."""
    network = RaftNetwork()
    leader = network.elect("a")
    assert all(network[node_id].leader_id == "a" for node_id in "bc")
    for _ in range(5 * LONG_ELECTION_TICKS):
        network.tick()
    assert leader.role is Role.LEADER and leader.current_term == 2


def test_a_leader_appends_and_applies_a_command() -> None:
    """Leaders: "If command received from client"."""
    network = RaftNetwork()
    network.elect("a")
    index, term = network["a"].propose([b"x"])
    assert (index, term) == (3, 2)
    network.settle()
    assert network.servers["a"].commands == [b"x"]
    network.heartbeat()
    assert network.servers["b"].commands == network.servers["c"].commands == [b"x"]


def test_a_leader_sends_missing_entries_until_the_follower_has_all() -> None:
    """Leaders: "If last log index ≥ nextIndex", and "If successful"."""
    network = RaftNetwork()
    leader = network.elect("a")
    network.isolate("c")
    for number in range(20):
        network.propose(b"%d" % number)
    network.settle()
    network.heal()
    network.wait_for(lambda: leader.progress["c"].match_index == leader.log.last_index, 40)
    assert leader.progress["c"].next_index == leader.log.last_index + 1


def test_a_leader_goes_back_if_a_follower_rejects_an_append() -> None:
    """Leaders: "If AppendEntries fails because of log inconsistency: decrement nextIndex and retry"."""
    network = RaftNetwork()
    network.elect("a")
    network.isolate("a")
    for number in range(5):
        network.propose(b"lost %d" % number, "a")
    leader = network.elect("b")
    network.write(b"kept")
    network.heal()
    network.wait_for(lambda: leader.progress["a"].match_index == leader.log.last_index, 40)
    network.heartbeat()
    assert network.servers["a"].commands == [b"kept"]


def test_a_leader_commits_entries_that_a_majority_has() -> None:
    """Leaders: "a majority of matchIndex[i] ≥ N"."""
    network = RaftNetwork("abcde")
    leader = network.elect("a")
    network.isolate("c", "d", "e")
    index = network.propose(b"x")
    network.settle()
    assert leader.commit_index == index - 1
    network.heal()
    network.isolate("d", "e")
    network.wait_for(lambda: leader.commit_index == index, 2 * ELECTION_TICKS)


def test_a_leader_counts_itself_only_once_the_entry_is_on_its_disk() -> None:
    """Leaders: only durable copies count (thesis, section 10.2.1)."""
    network = RaftNetwork()
    leader = network.elect("a")
    index, term = leader.propose([b"x"])
    entry = Entry(term, index, data=b"x")
    (reply,) = network.step("b", "a", AppendEntries(term, index - 1, term, (entry,), 0))
    leader.step("b", reply)
    assert leader.progress["b"].match_index == index
    assert leader.commit_index == index - 1
    network.flush("a")
    assert leader.commit_index == index


def test_a_second_leader_of_a_term_violates_the_protocol() -> None:
    """Section 5.2, figure 3: Election Safety."""
    network = RaftNetwork()
    leader = network.elect("a")
    for message in (Heartbeat(leader.current_term, 0), AppendEntries(leader.current_term, 1, 1, (), 0)):
        with pytest.raises(ProtocolViolation):
            leader.step("b", message)


def test_a_single_server_leads_and_commits_alone() -> None:
    """Section 5.2: one is a majority of one."""
    network = RaftNetwork("a")
    network.tick()
    assert network["a"].role is Role.LEADER
    network.write(b"x")
    assert network.servers["a"].commands == [b"x"]


def test_a_new_server_waits_without_a_configuration() -> None:
    """The initial values of figure 2. Without a configuration there is no election (thesis, section 4.4)."""
    raft = Raft("z", SETTINGS, random.Random(0), HardState(), None, ())
    for _ in range(10 * LONG_ELECTION_TICKS):
        raft.tick()
    assert (raft.role, raft.current_term, raft.voted_for, raft.log.last_index) == (Role.FOLLOWER, 0, "", 0)
    assert not raft.has_ready()
