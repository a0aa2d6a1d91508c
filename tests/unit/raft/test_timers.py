"""What restarts each timer, and what must not (paper, figure 2 and section 5.2; thesis, sections 4.2.3 and 6.2).

A restart too many loses no data. But it lets a confused peer prevent elections, or keeps a useless leader in office.
"""

from __future__ import annotations

from operator import methodcaller

import pytest

from minicloud.raft.messages import (
    Heartbeat,
    Message,
    PreVoteReply,
    PreVoteRequest,
    ReadIndexReply,
    VoteReply,
    VoteRequest,
)
from minicloud.raft.role import Role
from tests.unit.raft.events import NO_NEWS, NO_NEWS_FOR_OTHERS, Event, arrives, from_leader, replies
from tests.unit.raft.lone import ABC, TERM, Lone, follower, in_role, leader, receivers
from tests.unit.raft.network import ELECTION_TICKS, LONG_ELECTION_TICKS, SETTINGS, learner, voters

EARLIER_TICKS = 3
"""How much of a timeout has passed when the event of a test happens."""


def after(server: Lone, event: Event) -> Lone:
    server.tick(EARLIER_TICKS)
    event(server.raft)
    server.flush()
    return server


def ticks_of_loyalty(server: Lone) -> int | None:
    """Count the ticks until the server grants a pre-vote."""
    return server.ticks_until(lambda sent: server.reply("c", PreVoteRequest(TERM + 1, 99, TERM)).granted)


# The election timer


@pytest.mark.parametrize(("draw", "ticks"), [(min, ELECTION_TICKS), (max, LONG_ELECTION_TICKS)])
@pytest.mark.parametrize("role", [Role.FOLLOWER, Role.PRE_CANDIDATE, Role.CANDIDATE])
def test_each_role_waits_for_a_timeout_from_the_configured_range(role: Role, draw, ticks: int) -> None:
    assert in_role(role, draw=draw).ticks_until_pre_vote() == ticks


def test_each_campaign_draws_a_new_timeout() -> None:
    """Section 5.2: otherwise, two servers could split the vote again and again."""
    timeouts = iter([12, 17, 11, 20])
    server = Lone(draw=lambda shortest, longest: next(timeouts))
    assert [server.ticks_until_pre_vote() for _ in range(3)] == [12, 17, 11]


@pytest.mark.parametrize("role", [Role.FOLLOWER, Role.PRE_CANDIDATE, Role.CANDIDATE])
def test_other_events_change_neither_the_role_nor_the_vote_nor_the_time_of_the_election(role: Role) -> None:
    for event in NO_NEWS_FOR_OTHERS:
        server = in_role(role, voted_for="b")
        raft = server.raft
        before = (raft.role, raft.current_term, raft.voted_for, raft.leader_id, raft.commit_index)
        after(server, event)
        assert (raft.role, raft.current_term, raft.voted_for, raft.leader_id, raft.commit_index) == before, event
        assert server.ticks_until_pre_vote() == ELECTION_TICKS - EARLIER_TICKS, event


@pytest.mark.parametrize("role", [Role.FOLLOWER, Role.PRE_CANDIDATE, Role.CANDIDATE])
def test_every_message_of_the_leader_makes_a_follower_and_restarts_its_timer(role: Role) -> None:
    for message in from_leader(TERM):
        server = after(in_role(role, voted_for="b"), arrives(message, "b"))
        assert (server.raft.role, server.raft.leader_id) == (Role.FOLLOWER, "b"), message
        assert server.raft.voted_for == ("a" if role is Role.CANDIDATE else "b"), message
        assert server.ticks_until_pre_vote() == ELECTION_TICKS, message


@pytest.mark.parametrize(
    ("message", "ticks"),
    [
        pytest.param(VoteRequest(TERM, 1, 1), ELECTION_TICKS, id="granted vote"),
        pytest.param(VoteRequest(TERM, 0, 0), ELECTION_TICKS - EARLIER_TICKS, id="refused vote"),
        pytest.param(PreVoteRequest(TERM + 1, 1, 1), ELECTION_TICKS - EARLIER_TICKS, id="granted pre-vote"),
    ],
)
def test_of_all_replies_to_candidates_only_a_granted_vote_restarts_the_timer(message: Message, ticks: int) -> None:
    assert after(Lone(), arrives(message)).ticks_until_pre_vote() == ticks


def test_a_rejected_read_does_not_delay_the_election() -> None:
    """A leader that has stepped down rejects each read. Steady reads would otherwise prevent all elections."""
    server = follower()
    server.raft.read_index(7)
    after(server, arrives(ReadIndexReply(TERM, 7, read_index=0), "b"))
    assert server.effects("reads_aborted") == [7]
    assert server.ticks_until_pre_vote() == ELECTION_TICKS - EARLIER_TICKS


def test_the_only_voter_leads_at_its_first_tick_even_if_it_has_a_learner() -> None:
    server = Lone(configuration=voters("a").with_member(learner("l")))
    server.tick()
    assert server.raft.role is Role.LEADER


def test_an_election_gets_a_whole_timeout_however_long_its_pre_vote_took() -> None:
    server = after(in_role(Role.PRE_CANDIDATE), arrives(PreVoteReply(TERM + 1, True)))
    assert server.ticks_until_pre_vote() == ELECTION_TICKS


def test_a_pause_of_the_server_itself_causes_no_timeout() -> None:
    following, leading = follower(), leader()
    for server in (following, leading):
        server.raft.tick(missed=10 * LONG_ELECTION_TICKS)
    assert following.ticks_until_pre_vote() == leading.ticks_as_leader() == ELECTION_TICKS - 1


@pytest.mark.parametrize(("draw", "ticks"), [(min, 1), (max, 3)])
def test_a_closed_link_to_the_leader_shortens_the_timeout_to_a_random_delay(draw, ticks: int) -> None:
    server = after(follower(draw=draw), arrives(Heartbeat(TERM, 0), "b"))
    assert after(server, methodcaller("link_lost", "b")).ticks_until_pre_vote() == ticks


def test_a_closed_link_never_postpones_an_election() -> None:
    server = follower(draw=max)
    server.tick(LONG_ELECTION_TICKS - 1)
    server.raft.link_lost("b")
    assert server.ticks_until_pre_vote() == 1


# Loyalty to a live leader


def test_a_follower_refuses_candidates_for_the_shortest_timeout_after_each_message_of_the_leader() -> None:
    for message in from_leader(TERM):
        server = after(follower(draw=max), arrives(message, "b"))
        assert ticks_of_loyalty(server) == ELECTION_TICKS, message


def test_other_events_neither_prolong_nor_end_that_loyalty() -> None:
    for event in [*NO_NEWS_FOR_OTHERS, arrives(VoteRequest(TERM + 1, 9, TERM))]:
        assert ticks_of_loyalty(after(follower(draw=max), event)) == ELECTION_TICKS - EARLIER_TICKS, event


def test_a_pause_of_the_follower_itself_does_not_end_that_loyalty() -> None:
    server = follower(draw=max)
    server.raft.tick(missed=10 * LONG_ELECTION_TICKS)
    assert ticks_of_loyalty(server) == ELECTION_TICKS - 1


def test_an_ignored_candidate_does_not_delay_the_election() -> None:
    server = after(follower(), arrives(VoteRequest(TERM + 1, 9, TERM)))
    assert server.ticks_until_pre_vote() == ELECTION_TICKS - EARLIER_TICKS


def test_a_closed_link_ends_the_loyalty_until_the_leader_is_heard_again() -> None:
    server = follower(draw=max)
    server.raft.link_lost("b")
    assert server.reply("c", PreVoteRequest(TERM + 1, 1, 1)).granted
    server.step("b", Heartbeat(TERM, 0))
    assert ticks_of_loyalty(server) == ELECTION_TICKS


# The leader


def test_only_replies_in_its_term_keep_a_leader_in_office() -> None:
    own_work = [
        methodcaller("propose", [b"x"]),
        methodcaller("transfer_leadership", "b"),
        methodcaller("change_configuration", ABC.with_member(learner("d"))),
        methodcaller("still_arriving", "b"),
    ]
    strangers = [arrives(reply, "z") for reply in replies(TERM)]
    for event in [*NO_NEWS, *own_work, *strangers, arrives(VoteRequest(TERM + 1, 9, TERM))]:
        server = after(leader(), event)
        assert server.ticks_as_leader() == ELECTION_TICKS - EARLIER_TICKS, event
        assert (server.raft.current_term, server.raft.voted_for, server.raft.leader_id) == (TERM, "a", None), event
    for reply in replies(TERM):
        assert after(leader(), arrives(reply)).ticks_as_leader() == ELECTION_TICKS, reply


def test_a_learner_does_not_keep_a_leader_in_office() -> None:
    assert leader(configuration=ABC.with_member(learner("d"))).ticks_as_leader(hearing="d") == ELECTION_TICKS


def test_a_new_leader_and_a_new_voter_get_a_whole_timeout() -> None:
    assert in_role(Role.LEADER).ticks_as_leader() == ELECTION_TICKS
    server = after(leader(configuration=voters("ab")), methodcaller("change_configuration", ABC))
    assert server.ticks_as_leader() == ELECTION_TICKS


def test_a_leader_that_steps_down_waits_a_whole_timeout_before_it_campaigns() -> None:
    server = after(in_role(Role.CANDIDATE), arrives(VoteReply(TERM, True)))
    server.ticks_as_leader()
    assert server.ticks_until_pre_vote() == ELECTION_TICKS


def test_all_members_get_heartbeats_at_the_configured_interval() -> None:
    server = leader(configuration=ABC.with_member(learner("d")), heartbeat_ticks=3)
    assert [receivers(server.tick(hearing="b"), Heartbeat) for _ in range(9)] == ["", "", "bcd"] * 3


def test_no_event_postpones_the_heartbeats() -> None:
    """Otherwise, steady traffic with one follower would let the others time out."""
    own_work = [methodcaller("propose", [b"x"]), methodcaller("change_configuration", ABC)]
    for event in [*NO_NEWS_FOR_OTHERS, *own_work]:
        server = after(leader(heartbeat_ticks=EARLIER_TICKS + 2), event)
        server.tick()
        assert receivers(server.tick(), Heartbeat) == "bc", event


def test_missed_ticks_count_towards_the_next_heartbeat() -> None:
    server = leader()
    server.raft.tick(missed=SETTINGS.heartbeat_ticks - 1)
    assert receivers(server.flush(), Heartbeat) == "bc"


def test_no_reply_prolongs_a_transfer() -> None:
    """Thesis, section 3.10: writes wait meanwhile."""
    server = leader()
    server.propose()
    server.raft.transfer_leadership("b")
    server.tick(EARLIER_TICKS)
    server.acknowledge("b")
    ticks = server.ticks_until(lambda sent: server.raft.transfer_target is None, hearing="bc")
    assert (ticks, server.raft.role) == (ELECTION_TICKS - EARLIER_TICKS, Role.LEADER)
