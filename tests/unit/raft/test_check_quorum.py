"""The patience of a leader that has committed nothing yet."""

import pytest

from minicloud.raft.messages import (
    AppendEntries,
    Envelope,
    Heartbeat,
    PreVoteReply,
    PreVoteRequest,
    TimeoutNow,
    VoteReply,
)
from minicloud.raft.role import Role
from tests.unit.raft.lone import TERM, Lone, in_role, leader, messages, receivers
from tests.unit.raft.network import ELECTION_TICKS, SETTINGS, led, voters


@pytest.mark.parametrize(("receivers", "timeouts"), [("", 1), ("c", 1), ("cd", 10)])
def test_a_new_leader_waits_only_if_the_receiving_voters_would_complete_a_majority(receivers, timeouts) -> None:
    network = led("abcde")
    network.isolate("b")
    leader = network["b"]
    network.step("b", "a", TimeoutNow(leader.current_term))
    for voter in "cd":
        network.step("b", voter, VoteReply(leader.current_term, granted=True))
    for _ in range(timeouts * ELECTION_TICKS):
        assert leader.role is Role.LEADER
        for voter in receivers:
            leader.still_arriving(voter)
        network.tick("b")
    assert leader.role is Role.FOLLOWER


def waiting_leader() -> Lone:
    """Return a new leader of five that waits. It hears ``b``, and data is on its way to ``c``."""
    server = in_role(Role.LEADER, configuration=voters("abcde"), draw=max)
    server.acknowledge("b")
    wait(server, ELECTION_TICKS, hearing="b")
    return server


def wait(server: Lone, ticks: int, hearing: str = "") -> list[Envelope]:
    sent = []
    for _ in range(ticks):
        server.raft.still_arriving("c")
        sent += server.tick(hearing=hearing)
    assert server.raft.role is Role.LEADER
    return sent


def test_a_leader_that_has_committed_an_entry_does_not_wait() -> None:
    server = leader()
    server.propose()
    server.tick(ELECTION_TICKS - 1)
    server.raft.still_arriving("b")
    assert server.ticks_as_leader() == 1


def test_a_waiting_leader_sends_nothing_until_a_majority_responds_again() -> None:
    """So a majority that it cannot hear can elect another leader."""
    server = waiting_leader()
    assert server.propose() + wait(server, 2 * ELECTION_TICKS) == []
    sent = server.tick(SETTINGS.heartbeat_ticks, hearing="c")
    assert receivers(sent, Heartbeat) == "bcde" and messages(sent, AppendEntries, "b")


def test_a_leader_stops_waiting_when_no_more_data_arrives() -> None:
    assert waiting_leader().ticks_as_leader() == SETTINGS.heartbeat_ticks


def test_a_voter_that_got_no_heartbeats_during_the_wait_has_one_timeout_to_respond() -> None:
    server = waiting_leader()
    wait(server, 2 * ELECTION_TICKS)
    assert server.ticks_as_leader(hearing="c") == ELECTION_TICKS


@pytest.mark.parametrize(("sender", "invited"), [("d", "d"), ("b", ""), ("z", "")])
def test_a_waiting_leader_answers_the_pre_vote_of_a_silent_member_with_a_heartbeat(sender: str, invited: str) -> None:
    """The member's reply may complete a majority."""
    sent = waiting_leader().step(sender, PreVoteRequest(TERM + 1, 9, TERM))
    assert messages(sent, PreVoteReply) == [PreVoteReply(TERM, False)]
    assert receivers(sent, Heartbeat) == invited


def test_a_leader_with_a_majority_only_refuses_the_pre_vote_of_a_silent_member() -> None:
    server = leader()
    server.tick(ELECTION_TICKS, hearing="b")
    assert server.reply("c", PreVoteRequest(TERM + 1, 9, TERM)) == PreVoteReply(TERM, False)
