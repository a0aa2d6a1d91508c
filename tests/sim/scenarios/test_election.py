"""Elections."""

from __future__ import annotations

import itertools

import pytest
from attrs import evolve

from minicloud.node.errors import NotLeader, ProposalUnresolved
from minicloud.raft.messages import (
    AppendEntries,
    Heartbeat,
    HeartbeatReply,
    PreVoteReply,
    PreVoteRequest,
    VoteReply,
    VoteRequest,
)
from minicloud.raft.role import Role
from tests.sim.stage import (
    ELECTION_S,
    Traffic,
    ask,
    check,
    elect,
    isolate,
    leader_of,
    leads,
    read,
    rejoin,
    settle,
    world_of,
    write,
)
from tests.support.world import RealWorld

STEPS_OF_A_VOTE = 5
"""The steps of saving a vote: create, write and sync a file, rename it, and sync the folder."""


def two_candidates_of_one_term():
    """n1 and n2 are candidates in the same term, with pre-votes of n3, the previous leader. n3 has not received their vote requests yet.

    Returns the world, its traffic, and the two requests.
    """
    world = world_of()
    elect(world, "n3")
    traffic = Traffic(world)
    traffic.hold(Heartbeat, AppendEntries, PreVoteRequest, source="n3")
    requests = traffic.hold(VoteRequest)
    traffic.hold(
        PreVoteRequest,
        where=lambda sent: sent.target != "n3" or sent.source in {known.source for known in requests.held},
    )
    world.until(lambda: len([item for item in requests.held if item.target == "n3"]) == 2, ELECTION_S, "two candidates")
    found = {sent.source: sent for sent in requests.held if sent.target == "n3"}
    assert found["n1"].message.term == found["n2"].message.term
    return world, traffic, found["n1"], found["n2"]


def crash_in_the_vote(step, is_power_lost):
    """Let n3 crash at one step of saving its vote for n2. Return the candidate that it votes for after its restart."""
    world, traffic, from_n1, from_n2 = two_candidates_of_one_term()
    voter = world.process("n3")
    voter.disk.crash_after(step)
    traffic.deliver(from_n2)
    world.until(lambda: not voter.is_up, 0.1, "the crash")
    assert world.counts["crash point"] == 1
    assert (voter.raft.current_term, voter.raft.voted_for) == (from_n2.message.term, "n2"), "the vote was granted"
    assert not traffic.messages(VoteReply, source="n3"), "and the response is not sent yet"
    if is_power_lost:
        world.cut_power("n3")
    world.start("n3")
    world.run(0.1)  # enough for new links, but not for an election timeout
    for request in (from_n1, from_n2, from_n1, from_n2):
        traffic.deliver(request)
        world.run(0.02)
    replies = traffic.messages(VoteReply, source="n3")
    assert len(replies) == 4, "each request got one response"
    voted_for = {sent.target for sent in replies if sent.message.granted}
    assert len(voted_for) == 1
    check(world)
    return voted_for.pop()


def test_a_voter_that_crashes_while_saving_its_vote_votes_only_once():
    """A voter crashes while it saves its vote, before its response is sent.

    After the restart, it votes for only one of the two candidates.
    """
    votes = {
        (step, is_power_lost): crash_in_the_vote(step, is_power_lost)
        for step in range(STEPS_OF_A_VOTE)
        for is_power_lost in (False, True)
    }
    assert votes[0, True] == "n1", "the vote was not saved, so the first candidate that asks again gets it"
    assert votes[STEPS_OF_A_VOTE - 1, False] == "n2", "the vote was saved before the crash"


def test_a_vote_is_granted_after_it_was_saved():
    """Without a crash, saving the vote takes exactly the steps of the other test, and the vote is granted."""
    world, traffic, _, from_n2 = two_candidates_of_one_term()
    voter = world.process("n3")
    voter.disk.crash_after(STEPS_OF_A_VOTE)
    traffic.deliver(from_n2)
    world.run(0.02)
    assert [sent.message.granted for sent in traffic.messages(VoteReply, source="n3")] == [True]
    voter.disk.heal()
    check(world)


def candidate_of_a_second_term(*held):
    """The leader n3 is cut off, and only n1 can be a candidate. Without messages of these kinds, its first election fails.

    Returns the world, its traffic, and the rule that holds these messages back.
    """
    world = world_of()
    elect(world, "n3")
    traffic = Traffic(world)
    isolate(world, "n3")
    traffic.only_candidate("n1")
    return world, traffic, traffic.hold(*held)


def test_a_delayed_vote_reply_of_an_older_term_is_ignored():
    """The response to a candidate's first request arrives during its second election. It does not count as a vote there."""
    world, traffic, replies = candidate_of_a_second_term(VoteReply)
    world.until(lambda: replies.held, ELECTION_S, "n2's vote")
    requests = traffic.hold(VoteRequest)
    world.until(lambda: requests.held, ELECTION_S, "another election")
    candidate, old = world.process("n1"), replies.held[0]
    assert candidate.raft.role is Role.CANDIDATE
    assert old.message.granted
    assert old.message.term < candidate.raft.current_term
    traffic.deliver(old)
    world.run(0.01)
    assert candidate.raft.role is Role.CANDIDATE
    assert list(candidate.raft.votes) == ["n1"]
    assert world.process("n2").raft.current_term < candidate.raft.current_term, "n2 has only voted in the old term"
    check(world)


def test_a_delayed_pre_vote_reply_of_an_older_term_is_ignored():
    """The same with a pre-vote from before an election that failed."""
    world, traffic, _ = candidate_of_a_second_term(VoteReply)
    world.until(lambda: world.process("n1").raft.role is Role.CANDIDATE, ELECTION_S, "an election")
    old = traffic.messages(PreVoteReply, source="n2")[-1]
    requests = traffic.hold(PreVoteRequest, source="n1")
    world.until(lambda: requests.held, ELECTION_S, "another pre-vote")
    candidate = world.process("n1").raft
    assert old.message.granted
    assert old.message.term == candidate.current_term, "a pre-vote names the next term"
    traffic.deliver(old)
    world.run(0.01)
    assert (candidate.role, candidate.current_term) == (Role.PRE_CANDIDATE, old.message.term)
    check(world)


def figure_8():
    """Figure 8 of the paper up to (c): entries of term 2 are on a majority, under a leader of term 4.

    Returns the world, its traffic, the index of the newest of these entries, their two writes, and the rule that holds back the leader's
    entries of its own term.
    """
    world = world_of(5)
    first = elect(world, "n1")
    old_term = first.raft.current_term
    traffic = Traffic(world)
    # (a) n1 leads and has two entries. n2 gets the first one, too.
    appends = traffic.hold(AppendEntries, source="n1", where=lambda sent: sent.target != "n2")
    one = world.clients.put("one", "n1")
    world.run(0.02)
    appends_2 = traffic.hold(AppendEntries, source="n1")
    two = world.clients.put("two", "n1")
    world.run(0.02)
    newest = first.raft.log.last_index
    assert [process.raft.log.last_index for process in world.up] == [newest, newest - 1, *[newest - 2] * 3]
    # (b) n1 crashes. n5 is elected by n3 and n4, and appends another entry.
    world.kill("n1")
    traffic.release(appends, appends_2)
    others_wait = traffic.only_candidate("n5")
    nothing_of_n5 = traffic.hold(AppendEntries, source="n5")
    world.until(lambda: leads(world.process("n5")), ELECTION_S, "n5 leads")
    world.run(0.02)
    assert world.process("n5").raft.log.term_at(newest - 1) > old_term
    # (c) n5 crashes. n1 leads again and sends its old entries to n2 and n3. Its entries of the new term are held back.
    world.kill("n5")
    traffic.release(others_wait, nothing_of_n5)
    traffic.only_candidate("n1")
    leader = world.start("n1")
    leader.raft.settings = evolve(leader.raft.settings, max_append_bytes=1)  # one entry per message
    traffic.hold(AppendEntries, target="n4")
    probed = {}  # the first message only shows that the follower lacks the previous entry

    def is_of_its_own_term(sent):
        terms = [entry.term for entry in sent.message.entries]
        return terms[-1:] == [leader.raft.current_term] and probed.setdefault(sent.target, sent) is not sent

    own = traffic.hold(AppendEntries, source="n1", where=is_of_its_own_term)
    world.until(
        lambda: leads(leader) and all(leader.raft.progress[name].match_index == newest for name in ("n2", "n3")),
        ELECTION_S,
        "n1 knows that a majority has its old entries",
    )
    holders = [process.node_id for process in world.up if process.raft.log.term_at(newest) == old_term]
    assert holders == ["n1", "n2", "n3"]
    return world, traffic, newest, (one, two), own


def test_figure_8_an_entry_of_an_older_term_is_not_committed_by_counting():
    """Entries of term 2 are not committed although they are on three of five nodes. Another leader then replaces them (case d)."""
    world, traffic, newest, writes, _ = figure_8()
    leader = leader_of(world)
    world.run(1)
    assert leads(leader)
    assert [process.raft.commit_index for process in world.up if process.raft.commit_index >= newest - 1] == []
    world.kill("n1")
    traffic.release()
    traffic.only_candidate("n5")
    world.start("n5")
    world.until(lambda: world.leader is not None and world.leader.node_id == "n5", ELECTION_S, "n5 leads")
    settle(world)
    new_terms = {process.raft.log.term_at(newest) for process in world.up}
    assert new_terms.isdisjoint({None, leader.raft.log.term_at(newest)}), "all nodes have lost the old entries"
    check(world)
    assert [write.status for write in writes] == ["unknown", "unknown"]
    assert (read(world, "one"), read(world, "two")) == (0, 0)


def test_figure_8_older_entries_commit_with_the_first_one_of_the_leaders_own_term():
    """Case (e): once an entry of term 4 is on a majority, all earlier entries are committed, too."""
    world, traffic, newest, writes, own = figure_8()
    leader = leader_of(world)
    traffic.release(own)
    world.until(lambda: leader.raft.commit_index > newest, 1, "n1 commits an entry of its own term")
    assert leader.raft.log.term_at(newest) < leader.raft.log.term_at(newest + 1) == leader.raft.current_term
    world.kill("n1")
    traffic.release()
    world.start("n5")
    world.run(2)
    assert leader_of(world).node_id != "n5", "because it lacks committed entries"
    check(world)
    assert (read(world, "one"), read(world, "two")) == (writes[0].number, writes[1].number)


LINKS_OF_N3 = {
    "deaf": [("n1", "n3"), ("n2", "n3")],
    "mute": [("n3", "n1"), ("n3", "n2")],
    "deaf and mute": [("n1", "n3"), ("n2", "n3"), ("n3", "n1"), ("n3", "n2")],
    "without the leader": [("n1", "n3"), ("n3", "n1")],
}


@pytest.mark.parametrize("way", LINKS_OF_N3)
@pytest.mark.parametrize("is_behind", [True, False])
def test_an_isolated_follower_returns_without_an_election(way, is_behind):
    """A follower is cut off for many election timeouts, in one direction or both, and tries to lead. The others are not disturbed.

    Its log may be up to date, but nodes that hear the leader reject pre-votes.
    """
    world = world_of()
    leader = elect(world, "n1")
    term = leader.raft.current_term
    follower = world.process("n3").raft
    for pair in LINKS_OF_N3[way]:
        world.network.cut(*pair)
    world.until(lambda: follower.role is Role.PRE_CANDIDATE, 10, "n3 tries to lead")
    if is_behind:
        write(world)
    world.run(3)
    assert follower.role is Role.PRE_CANDIDATE
    assert (follower.log.last_index < leader.raft.log.last_index) == is_behind
    for pair in LINKS_OF_N3[way]:
        world.network.heal(*pair)
    world.until(lambda: follower.commit_index == leader.raft.commit_index, ELECTION_S, "n3 catches up")
    world.run(3)
    assert {process.raft.current_term for process in world.up} == {term}
    assert leads(leader)
    assert follower.leader_id == "n1"
    check(world)


def test_two_nodes_with_different_terms_elect_a_leader():
    """Of the two remaining nodes, the one with the newer log has the older term. It must learn the newer term, or neither could lead.

    The other node was a candidate several times. It always got the pre-votes, but never a vote.
    """
    world = world_of()
    elect(world, "n2")
    traffic = Traffic(world)
    world.kill("n2")
    traffic.only_candidate("n3")
    traffic.hold(VoteRequest)
    laggard = world.process("n3")
    old_term = world.process("n1").raft.current_term
    world.until(lambda: laggard.raft.current_term >= old_term + 3, 2 * ELECTION_S, "n3 was a candidate three times")
    assert world.process("n1").raft.current_term == old_term
    world.kill("n3")
    traffic.release()
    world.start("n2")
    settle(world)
    write(world, "not on n3")
    elect(world, "n2")
    world.kill("n2")
    laggard = world.start("n3")
    rest = world.process("n1")
    assert laggard.raft.current_term > rest.raft.current_term
    assert laggard.raft.log.last_index < rest.raft.log.last_index
    world.until(lambda: leads(rest), ELECTION_S, "n1 leads")
    write(world)
    check(world)


def test_a_leader_that_loses_its_quorum_steps_down_within_an_election_timeout():
    """A leader is cut off. It steps down within one election timeout, and rejects all later requests (503)."""
    world = world_of()
    old = elect(world, "n1")
    isolate(world, "n1")
    unsure = ask(old, lambda: old.node.propose(world.clients.put("k", "n1").command, 1.5))
    took_s = world.until(lambda: not leads(old), 10, "n1 steps down")
    lowest_s, highest_s = (limit / 1000 for limit in world.settings.election_timeout_ms)
    assert lowest_s - 0.1 < took_s < highest_s
    assert old.raft.leader_id is None
    refused = world.clients.put("k", "n1")
    late = ask(old, lambda: old.node.propose(refused.command, 1.5))
    world.until(lambda: late.is_there and refused.is_settled, 2, "the response")
    assert isinstance(late.error, NotLeader)
    assert late.error.leader is None
    assert refused.status == "refused"
    response = RealWorld(world).ask("PUT", "/kv/web", body=b"x", node="n1")
    assert (response.code, response.problem) == (503, "no_leader")
    world.until(lambda: unsure.is_there, 2, "the response to the last write before it stepped down")
    assert isinstance(unsure.error, ProposalUnresolved)
    rejoin(world, "n1")
    check(world)


def test_a_leader_with_half_of_four_steps_down_too():
    """A leader that reaches one of three followers has no majority, so it steps down, too."""
    world = world_of(4)
    old = elect(world, "n1")
    for near, far in itertools.product(("n1", "n2"), ("n3", "n4")):
        world.network.cut(near, far)
        world.network.cut(far, near)
    traffic = Traffic(world)
    world.until(lambda: not leads(old), world.settings.election_timeout_s, "n1 steps down")
    assert traffic.messages(HeartbeatReply, source="n2", target="n1"), "n2 was connected all the time"
    world.run(2)
    assert not any(leads(process) for process in world.up)
    check(world)


LINKS = list(itertools.permutations(("n1", "n2", "n3"), 2))

SERVES_WITHIN_S = 5.0


def is_served_under(cuts, has_leader):
    """Cut links, under the leader n1 or before the first election. Then write through all nodes, and return whether a write succeeds
    in time."""
    world = world_of()
    if has_leader:
        elect(world, "n1")
    for pair in cuts:
        world.network.cut(*pair)
    end = world.clock.rightNow + SERVES_WITHIN_S
    is_served = False
    calls = []
    while world.clock.rightNow < end and not is_served:
        calls += [world.clients.put(f"k{len(calls)}-{name}", name) for name in sorted(world.machines)]
        world.run(0.25)
        is_served = any(call.status == "done" for call in calls)
    check(world)
    return is_served


@pytest.mark.parametrize("has_leader", [True, False])
def test_writes_succeed_exactly_if_two_of_three_nodes_are_connected(has_leader):
    """Each of the six directions is open or cut. Writes succeed within 5 s exactly if two nodes are connected in both directions."""
    patterns = list(itertools.product((True, False), repeat=len(LINKS)))
    for up in patterns:
        cuts = [pair for pair, is_up in zip(LINKS, up, strict=True) if not is_up]
        has_pair = any((a, b) not in cuts and (b, a) not in cuts for a, b in LINKS)
        assert is_served_under(cuts, has_leader) == has_pair, cuts
