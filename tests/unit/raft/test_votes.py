"""Who gets a vote, and whose vote counts (paper, sections 5.2 and 5.4.1; thesis, sections 4.2 and 9.6)."""

from __future__ import annotations

import pytest
from attrs import evolve

from minicloud.raft.entries import HardState
from minicloud.raft.errors import ProtocolViolation
from minicloud.raft.messages import (
    AppendEntries,
    Envelope,
    Heartbeat,
    HeartbeatReply,
    PreVoteReply,
    PreVoteRequest,
    ReadIndexReply,
    ReadIndexRequest,
    TimeoutNow,
    VoteReply,
    VoteRequest,
)
from minicloud.raft.role import Role
from minicloud.raft.terms import MAX_TERM_JUMP
from tests.unit.raft.events import from_leader, replies
from tests.unit.raft.lone import (
    ABC,
    TERM,
    Lone,
    chunk,
    configuration_entry,
    entries,
    follower,
    in_role,
    leader,
    messages,
    receivers,
)
from tests.unit.raft.network import ELECTION_TICKS, learner, member, voters

BALLOTS = pytest.mark.parametrize(
    ("role", "reply", "term", "next_role"),
    [(Role.PRE_CANDIDATE, PreVoteReply, TERM + 1, Role.CANDIDATE), (Role.CANDIDATE, VoteReply, TERM, Role.LEADER)],
)
"""Runs a test for pre-votes and for votes. ``term`` is that of a reply which grants one."""


def may_still_vote(server: Lone) -> bool:
    return server.reply("c", VoteRequest(TERM, 9, TERM)).granted


# One vote in a term


@pytest.mark.parametrize("voted_for", ["a", "b"])
def test_starting_a_pre_vote_does_not_clear_the_vote(voted_for: str) -> None:
    """The term stays the same, so a second vote could elect a second leader."""
    server = Lone(voted_for=voted_for)
    server.become(Role.PRE_CANDIDATE)
    assert not may_still_vote(server)
    server.raft.step_down()
    assert not may_still_vote(server)
    assert not any(ready.hard_state for ready in server.readies)


@pytest.mark.parametrize("voted_for", ["", "b"])
def test_granting_a_pre_vote_neither_clears_nor_uses_up_the_vote(voted_for: str) -> None:
    server = Lone(voted_for=voted_for)
    assert server.reply("d", PreVoteRequest(TERM + 1, 1, 1)) == PreVoteReply(TERM + 1, True)
    assert not any(ready.hard_state for ready in server.readies)
    assert may_still_vote(server) == (not voted_for)


@pytest.mark.parametrize("request_kind", [PreVoteRequest, VoteRequest])
@pytest.mark.parametrize("candidate", ["l", "z"])
def test_a_candidate_need_not_be_a_voter_in_the_servers_configuration(request_kind: type, candidate: str) -> None:
    """Thesis, section 4.1: the server may have missed the change that made the candidate a voter."""
    server = Lone(configuration=ABC.with_member(learner("l")))
    assert server.reply(candidate, request_kind(TERM + 1, 9, TERM)).granted


def test_a_refused_vote_is_not_used_up() -> None:
    server = Lone(1)
    assert server.reply("b", VoteRequest(TERM, 1, 1)) == VoteReply(TERM, False)
    assert may_still_vote(server)


def test_a_server_that_forgets_its_leader_keeps_its_vote() -> None:
    server = follower(voted_for="b", configuration=voters("bc").with_member(learner("a")))
    server.raft.link_lost("b")
    server.tick(ELECTION_TICKS)
    assert server.raft.leader_id is None and not may_still_vote(server)


def test_a_leader_that_steps_down_in_its_term_keeps_its_vote() -> None:
    server = leader()
    assert server.ticks_as_leader()
    assert server.raft.current_term == TERM and not may_still_vote(server)


@pytest.mark.parametrize("role", Role)
def test_no_vote_is_granted_in_a_term_that_has_a_leader_or_an_own_campaign(role: Role) -> None:
    assert not may_still_vote(in_role(role))


@pytest.mark.parametrize("role", Role)
def test_every_role_votes_in_a_transfer_of_a_later_term(role: Role) -> None:
    server = in_role(role)
    assert server.reply("c", VoteRequest(TERM + 1, 9, TERM, transfer=True)) == VoteReply(TERM + 1, True)
    assert (server.raft.role, server.raft.leader_id) == (Role.FOLLOWER, None)


@pytest.mark.parametrize("role", [Role.PRE_CANDIDATE, Role.CANDIDATE])
def test_a_campaigning_server_grants_a_pre_vote_and_keeps_campaigning(role: Role) -> None:
    """Otherwise, a split vote would never end."""
    server = in_role(role)
    assert server.reply("c", PreVoteRequest(TERM + 1, 1, 1)) == PreVoteReply(TERM + 1, True)
    assert (server.raft.role, server.raft.current_term) == (role, TERM)


@pytest.mark.parametrize("term", [TERM - 1, TERM])
def test_a_pre_vote_for_a_term_that_has_begun_is_refused_with_the_current_term(term: int) -> None:
    assert Lone().reply("c", PreVoteRequest(term, 1, 1)) == PreVoteReply(TERM, False)


# The election restriction


@pytest.mark.parametrize("request_kind", [PreVoteRequest, VoteRequest])
@pytest.mark.parametrize(
    ("last_index", "last_term", "granted"), [(4, 3, True), (3, 3, False), (2, 4, True), (9, 2, False)]
)
def test_a_candidate_is_compared_with_the_whole_log_committed_or_not(
    request_kind: type, last_index: int, last_term: int, granted: bool
) -> None:
    """Section 5.4.1: the server may not know yet that its last entries are committed."""
    assert Lone(2, 3, 3).reply("c", request_kind(TERM + 1, last_index, last_term)).granted == granted


def test_entries_that_are_not_saved_yet_count_in_an_election() -> None:
    """Their acknowledgement is already queued, so they may commit."""
    server = follower(TERM)
    server.raft.step("b", AppendEntries(TERM, 2, TERM, entries(3, TERM), 1))
    for _ in range(ELECTION_TICKS):
        server.raft.tick()
    sent = server.step("c", VoteRequest(TERM + 1, 2, TERM))
    assert messages(sent, VoteReply) == [VoteReply(TERM + 1, False)]
    assert messages(sent, PreVoteRequest, "c") == [PreVoteRequest(TERM + 1, 3, TERM)]


def test_a_candidate_names_its_last_entry_and_asks_only_the_other_voters() -> None:
    server = follower(2, 3, configuration=ABC.with_member(learner("d")))
    assert server.tick(ELECTION_TICKS) == [Envelope(voter, PreVoteRequest(TERM + 1, 3, 3)) for voter in "bc"]
    assert server.raft.leader_id is None
    sent = server.step("c", PreVoteReply(TERM + 1, True))
    assert sent == [Envelope(voter, VoteRequest(TERM + 1, 3, 3, transfer=False)) for voter in "bc"]


def test_a_candidate_names_entries_that_it_has_not_saved_yet() -> None:
    """Its requests leave only after they are saved."""
    server = follower()
    server.raft.step("b", AppendEntries(TERM, 1, 1, [configuration_entry(2, ABC, TERM)], 0))
    assert messages(server.step("b", TimeoutNow(TERM)), VoteRequest) == [VoteRequest(TERM + 1, 2, TERM, True)] * 2
    assert server.raft.log.last_index == server.effects("batches")[-1].entries[-1].index


# Counting


@BALLOTS
def test_only_the_grants_of_distinct_voters_count(role: Role, reply: type, term: int, next_role: Role) -> None:
    """Thesis, section 4.2.1: neither a learner nor a stranger is part of any majority."""
    server = in_role(role, configuration=voters("abcde").with_member(learner("l")))
    for sender in "bblz":
        server.step(sender, reply(term, True))
    server.step("c", reply(TERM, False))
    assert server.raft.role is role
    server.step("d", reply(term, True))
    assert server.raft.role is next_role


@BALLOTS
def test_half_of_the_voters_are_no_majority(role: Role, reply: type, term: int, next_role: Role) -> None:
    server = in_role(role, configuration=voters("abcd"))
    server.step("b", reply(term, True))
    assert server.raft.role is role


@BALLOTS
def test_the_grants_of_an_earlier_campaign_do_not_count(role: Role, reply: type, term: int, next_role: Role) -> None:
    server = in_role(role, configuration=voters("abcde"))
    server.step("b", reply(term, True))
    server.ticks_until_pre_vote()
    server.step("c", PreVoteReply(TERM + 1, True))
    assert server.raft.role is Role.PRE_CANDIDATE


@BALLOTS
def test_grants_that_arrive_after_the_leaders_message_do_not_count(
    role: Role, reply: type, term: int, next_role: Role
) -> None:
    server = in_role(role)
    server.step("b", Heartbeat(TERM, 0))
    assert server.step("b", reply(term, True)) + server.step("c", reply(term, True)) == []
    assert (server.raft.role, server.raft.leader_id) == (Role.FOLLOWER, "b")


def test_the_only_voter_does_not_lead_a_term_in_which_it_has_not_voted() -> None:
    server = Lone(configuration=voters("a"))
    server.step("b", HeartbeatReply(TERM + 1, 0))
    assert server.raft.role is Role.FOLLOWER


def test_pre_votes_and_votes_do_not_count_as_each_other() -> None:
    server = in_role(Role.PRE_CANDIDATE)
    server.step("b", VoteReply(TERM, True))
    assert server.raft.role is Role.PRE_CANDIDATE
    server.step("b", PreVoteReply(TERM + 1, True))
    server.step("c", PreVoteReply(TERM + 1, True))
    server.step("c", PreVoteReply(TERM + 2, True))
    assert (server.raft.role, server.raft.current_term) == (Role.CANDIDATE, TERM + 1)


@pytest.mark.parametrize(("configuration", "needed"), [(voters("abcd"), "bc"), (voters("bc"), "bc")])
def test_a_candidate_needs_a_majority_of_its_newest_configuration(configuration, needed: str) -> None:
    """Thesis, sections 4.1 and 4.2.2: that holds for an uncommitted one, too, even if it removes the candidate."""
    server = follower()
    server.step("b", AppendEntries(TERM, 1, 1, [configuration_entry(2, configuration, TERM)], 1))
    assert receivers(server.tick(ELECTION_TICKS)) == "".join(configuration.without("a").voters)
    for role, reply in ((Role.PRE_CANDIDATE, PreVoteReply), (Role.CANDIDATE, VoteReply)):
        for voter in needed:
            assert server.raft.role is role
            server.step(voter, reply(TERM + 1, True))
    assert server.raft.role is Role.LEADER


# Who may campaign


@pytest.mark.parametrize(("recorded", "campaigns"), [("", True), ("new", True), ("lost", False)])
def test_a_server_campaigns_only_with_the_data_folder_that_its_configuration_names(
    recorded: str, campaigns: bool
) -> None:
    server = Lone(configuration=ABC.with_member(evolve(member("a"), instance_id=recorded)), instance_id="new")
    assert bool(server.ticks_until_pre_vote()) == campaigns


def test_a_learner_campaigns_as_soon_as_its_log_has_its_promotion() -> None:
    server = follower(configuration=voters("bc").with_member(learner("a")))
    server.step("b", AppendEntries(TERM, 1, 1, [configuration_entry(2, ABC, TERM)], 1))
    assert server.ticks_until_pre_vote() == ELECTION_TICKS


def test_a_server_stops_campaigning_as_soon_as_its_removal_is_committed() -> None:
    server = follower()
    server.raft.step("b", AppendEntries(TERM, 1, 1, [configuration_entry(2, voters("bc"), TERM)], 2))
    assert server.raft.committed_configuration == (2, voters("bc"))
    server.step("b", TimeoutNow(TERM))
    assert server.raft.role is Role.FOLLOWER


def test_only_a_new_claim_of_removal_stops_campaigns_and_only_until_a_leader_is_heard() -> None:
    server = Lone(1, 1)
    assert not server.raft.removal_claimed(1), "the server has that configuration, and is a member of it"
    assert server.raft.removal_claimed(2)
    assert not server.raft.removal_claimed(3)
    server.step("c", VoteRequest(TERM + 1, 9, TERM))
    assert server.ticks_until_pre_vote() is None
    server.step("c", Heartbeat(TERM + 1, 0))
    assert server.ticks_until_pre_vote() == ELECTION_TICKS


@pytest.mark.parametrize("role", [Role.FOLLOWER, Role.PRE_CANDIDATE])
def test_timeout_now_starts_an_election_without_a_pre_vote(role: Role) -> None:
    """Thesis, section 3.10."""
    server = in_role(role)
    sent = server.step("b", TimeoutNow(TERM))
    assert server.readies[-1].hard_state == HardState(TERM + 1, "a")
    assert sent == [Envelope(voter, VoteRequest(TERM + 1, 1, 1, transfer=True)) for voter in "bc"]


# Terms


@pytest.mark.parametrize("role", Role)
def test_a_later_term_ends_every_role_but_only_a_leaders_message_names_the_leader(role: Role) -> None:
    """Figure 2, "All Servers". For a working leader and its followers, see ``test_copies.py``."""
    term = TERM + 1
    refusals = [PreVoteReply(term, False), VoteReply(term, False), ReadIndexReply(term, 1, 0)]
    for message in [*from_leader(term), *replies(term), *refusals, ReadIndexRequest(term, 1)]:
        server = in_role(role, voted_for="b")
        server.raft.link_lost("b")
        if role is Role.LEADER:
            server.step("b", HeartbeatReply(term, 0))
        server.readies.clear()
        server.step("c", message)
        leader_id = "c" if message in from_leader(term) else None
        assert (server.raft.role, server.raft.leader_id) == (Role.FOLLOWER, leader_id), message
        assert server.readies[0].hard_state == HardState(term, ""), message


@pytest.mark.parametrize(
    ("jump", "draw", "is_accepted"),
    [
        (10**12, max, True),
        (MAX_TERM_JUMP, max, True),
        (MAX_TERM_JUMP + 1, min, True),
        (MAX_TERM_JUMP + 1, max, False),
        (2**60, max, False),
    ],
)
def test_a_term_that_no_cluster_can_have_reached_is_accepted_only_by_chance(jump: int, draw, is_accepted: bool) -> None:
    """A bogus term must not use up the range of terms. But a hard limit could lock a server out for ever."""
    server = Lone(draw=draw)
    if is_accepted:
        assert server.reply("b", Heartbeat(TERM + jump, 0)) == HeartbeatReply(TERM + jump, 0)
    else:
        with pytest.raises(ProtocolViolation, match="b claims term"):
            server.step("b", Heartbeat(TERM + jump, 0))
        assert server.raft.current_term == TERM


@pytest.mark.parametrize("message", [Heartbeat(TERM, 0), AppendEntries(TERM, 1, 1, (), 0), chunk(9)])
def test_every_message_of_a_second_leader_violates_the_protocol(message) -> None:
    """Figure 3, Election Safety."""
    with pytest.raises(ProtocolViolation, match="b claims to lead"):
        leader().step("b", message)
