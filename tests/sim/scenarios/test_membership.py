"""Membership changes."""

from __future__ import annotations

import itertools
import json
from typing import Any

import pytest

from minicloud.node import admission
from minicloud.node.errors import ChangeInProgress, NotLeader, ProposalLost, QuorumAtRisk
from minicloud.node.status import failure_tolerance
from minicloud.raft.entries import EntryKind
from minicloud.raft.messages import AppendEntries, AppendReply, TimeoutNow, VoteReply
from tests.sim.process import Process
from tests.sim.scenarios.promoting import promote_a_learner_that_has_fallen_behind
from tests.sim.stage import (
    ELECTION_S,
    NodeResponse,
    SentMessage,
    Traffic,
    add,
    ask,
    check,
    elect,
    granted,
    isolate,
    join,
    leader_of,
    leads,
    others,
    rejoin,
    settle,
    world_of,
    write,
)
from tests.sim.world import World
from tests.support.world import RealWorld

ELECTION_TIMEOUT_S = 0.25
"""The shortest election timeout of the simulation."""


def start(**settings: Any) -> tuple[World, Traffic, Process]:
    """Return a cluster, its traffic, and its leader."""
    world = world_of(**settings)
    return world, Traffic(world), elect(world)


def remove(leader: Process, node_id: str, timeout_s: float = 10.0) -> NodeResponse:
    """Let a leader remove a member, even if the remaining ones have no healthy majority."""
    return ask(leader, lambda: leader.node.remove(node_id, True, timeout_s))


def pending(process: Process) -> list[int]:
    """Return the indexes of the uncommitted configurations in a log."""
    return [index for index, _ in process.raft.log._configurations if index > process.raft.commit_index]


def test_a_new_leader_delays_configuration_changes_until_it_has_committed_an_entry():
    """The bug in single-server changes that Ongaro corrected in July 2015. S1 makes n5 a voter, but only n5 gets the entry. Then S2
    is elected by S3 and S4, and is asked to remove S1. If it did so before committing an entry of its term, S2 and S3 would be a
    majority of the new configuration, while S1, S4 and n5 are one of the other."""
    world, traffic, s1 = start(voters=4)
    s2, s3, s4 = (world.process(name) for name in others(world, s1.node_id))
    to_n5 = traffic.hold(AppendEntries, target="n5")
    add(world, "n5")
    settle_without(world, "n5")
    traffic.hold(AppendEntries, source=s1.node_id, where=lambda sent: sent.target != "n5")
    to_n5.end()
    world.until(
        lambda: world.process("n5").raft.configuration.is_voter("n5"), ELECTION_S, "n5 knows that it is a voter"
    )
    assert pending(s1)
    isolate(world, s1.node_id)
    isolate(world, "n5")
    traffic.only_candidate(s2.node_id)
    to_s4 = traffic.hold(AppendEntries, source=s2.node_id, target=s4.node_id)
    world.until(lambda: leads(s2), ELECTION_S, "S2 leads")

    too_early = remove(s2, s1.node_id, timeout_s=0.5)
    world.until(lambda: too_early.is_there, ELECTION_S, "S2 responds")
    assert isinstance(too_early.error, ChangeInProgress)
    assert s2.raft.commit_index < s2.raft.leading.term_start_index
    assert s2.raft.log.last_term == s3.raft.log.last_term == s2.raft.current_term
    assert s2.raft.configuration_index < s2.raft.leading.term_start_index

    to_s4.end()
    world.until(
        lambda: s2.raft.commit_index >= s2.raft.leading.term_start_index, ELECTION_S, "S2 commits an entry of its term"
    )
    granted(world, remove(s2, s1.node_id))
    traffic.release()
    rejoin(world, s1.node_id)
    rejoin(world, "n5")
    check(world)
    assert world.configuration.get(s1.node_id) is None


def settle_without(world: World, node_id: str) -> None:
    """Wait until all nodes except one have the whole log of the leader."""
    leader = leader_of(world)
    names = others(world, node_id)
    world.until(
        lambda: {world.process(name).raft.commit_index for name in names} == {leader.raft.log.last_index},
        ELECTION_S,
        "the others have all entries",
    )


def test_a_second_change_while_one_is_pending_is_refused():
    """A leader cannot commit the removal of a member. A second change waits for a moment, and then gets 409. It succeeds after the
    first one is committed."""
    world, traffic, leader = start()
    one, other = others(world, leader.node_id)
    replies = traffic.hold(AppendReply, target=leader.node_id)
    first = remove(leader, one)
    world.add_machine("n4")
    world.start("n4")
    second = join(world, "n4")
    world.until(lambda: second.is_there, ELECTION_S, "the response to the second change")
    assert isinstance(second.error, ChangeInProgress)
    assert second.error.status == 409
    assert not first.is_there
    assert pending(leader) == [leader.raft.configuration_index]
    assert leader.raft.configuration.get("n4") is None
    replies.end()
    granted(world, first)
    granted(world, join(world, "n4"))
    check(world)
    assert world.configuration.get(one) is None
    assert world.configuration.get(other) is not None


def test_an_uncommitted_configuration_is_in_force_at_once():
    """One of two voters gets no more entries. A third node becomes a voter. The leader and the third node are a majority of the new
    configuration, so they can commit the change. With the old configuration, they could not."""
    world, traffic, leader = start(voters=2)
    (silent,) = others(world, leader.node_id)
    to_new = traffic.hold(AppendEntries, target="n3")
    add(world, "n3")
    settle_without(world, "n3")
    traffic.hold(AppendEntries, target=silent)
    to_new.end()
    end_s = world.clock.rightNow + ELECTION_S
    while not leader.raft.configuration.is_voter("n3"):
        assert world.clock.rightNow < end_s, "the third node becomes a voter"
        world.step()
    index = leader.raft.configuration_index
    assert pending(leader) == [index]
    world.until(lambda: leader.raft.commit_index >= index, ELECTION_S, "the change is committed")
    assert world.process(silent).raft.log.last_index < index
    write(world)
    check(world)


def test_an_uncommitted_configuration_is_rolled_back_by_truncation():
    """A leader removes a member, but is cut off before any other node gets that entry. The next leader replaces the entry, so the old
    leader counts the member again."""
    world, traffic, old = start()
    removed, third = others(world, old.node_id)
    before = old.raft.configuration
    traffic.hold(AppendEntries, source=old.node_id)
    response = remove(old, removed)
    isolate(world, old.node_id)
    assert old.raft.configuration == before.without(removed)
    assert old.raft.committed_configuration[1] == before
    world.until(lambda: world.leader not in (None, old), ELECTION_S, "another one leads")
    write(world)
    traffic.release()
    rejoin(world, old.node_id)
    settle(world)
    assert isinstance(response.error, ProposalLost)
    assert old.raft.configuration == before
    old = world.restart(old.node_id)
    assert old.raft.configuration == before
    world.kill(third)
    elect(world)
    assert {process.node_id for process in world.up} == {old.node_id, removed}
    write(world)
    check(world)


def test_a_restarted_node_accepts_a_leader_that_is_removed_only_in_its_own_log():
    """A leader removes a member, but crashes before any other node gets that entry. The removed node becomes the leader. The old
    leader starts again. Its own log says that the new leader is not a member, but it must accept it."""
    world, traffic, old = start()
    removed = others(world, old.node_id)[0]
    appends = traffic.hold(AppendEntries, source=old.node_id)
    remove(old, removed)
    world.run(0.01)
    world.kill(old.node_id)
    traffic.release(appends)
    elect(world, removed)
    old = world.start(old.node_id)
    assert old.raft.configuration.get(removed) is None
    settle(world)
    assert old.raft.configuration.get(removed) is not None
    check(world)


def replace_entries(world: World, traffic: Traffic, old: Process) -> None:
    """Let another node lead, whose entries replace the uncommitted ones of the old leader."""
    isolate(world, old.node_id)
    world.until(lambda: world.leader not in (None, old), ELECTION_S, "another one leads")
    for _ in range(3):
        write(world)
    traffic.release()
    rejoin(world, old.node_id)
    settle(world)
    world.run(0.1)


def test_repeated_joins_fail_if_the_next_leader_replaces_the_entry():
    """A leader adds a node, but is cut off before any other node gets that entry. A second request for the same node finds nothing to
    change, and waits for the commit. Then the next leader replaces the entry, so neither request succeeds."""
    world, traffic, old = start()
    world.add_machine("n4")
    traffic.hold(AppendEntries, source=old.node_id)
    first, second = join(world, "n4"), join(world, "n4")
    assert old.raft.configuration.get("n4") is not None
    replace_entries(world, traffic, old)
    assert isinstance(first.error, ProposalLost)
    assert isinstance(second.error, ProposalLost)
    assert world.configuration.get("n4") is None
    check(world)


def test_a_repeated_removal_fails_if_the_next_leader_replaces_the_entry():
    """As above, with a removal. Until it is committed, a second request must not be told that the node is unknown."""
    world, traffic, old = start()
    removed, _ = others(world, old.node_id)
    traffic.hold(AppendEntries, source=old.node_id)
    first, second = remove(old, removed), remove(old, removed)
    assert old.raft.configuration.get(removed) is None
    replace_entries(world, traffic, old)
    assert isinstance(first.error, ProposalLost)
    assert isinstance(second.error, NotLeader)
    assert world.configuration.get(removed) is not None
    check(world)


def test_a_leader_that_removes_itself_commits_without_counting_itself_and_steps_down():
    """The leader of three voters removes itself. Both other voters must have this entry. While one of them lacks it, the leader
    continues, but commits nothing. Then it steps down, and another node leads soon."""
    world, traffic, old = start()
    one, other = others(world, old.node_id)
    held = traffic.hold(AppendEntries, target=other)
    response = remove(old, old.node_id)
    term, index = old.raft.current_term, old.raft.configuration_index
    world.until(lambda: old.raft.progress[one].match_index >= index, ELECTION_S, "one other voter has the entry")
    world.run(1.0)
    assert leads(old)
    assert old.raft.current_term == term
    assert old.raft.commit_index < index
    assert not response.is_there
    held.end()
    granted(world, response)
    assert not leads(old)
    assert world.until(lambda: world.leader is not None, ELECTION_S, "another node leads") < ELECTION_TIMEOUT_S
    new = leader_of(world)
    assert new.raft.current_term == term + 1
    write(world)
    world.run(2.0)
    assert old.node.status().state == "Removed"
    assert (leader_of(world), new.raft.current_term) == (new, term + 1), "the removed node disturbs no other"
    check(world)


@pytest.mark.parametrize("voters", [2, 3])
def test_a_leader_that_removed_itself_does_not_join_again_when_it_restarts(voters):
    """Only its own log tells it that it was removed, and not that this is committed. Its join_url names the others."""
    world, _, old = start(voters=voters)
    old.machine.joins_through = tuple(others(world, old.node_id))
    granted(world, remove(old, old.node_id))
    world.restart(old.node_id)
    world.run(2.0)
    assert world.configuration.get(old.node_id) is None
    write(world)


def test_an_unreachable_new_node_does_not_change_the_quorum():
    """The leader adds a node that is unreachable. It never becomes a voter, so two of the three voters are still a majority."""
    world, _, leader = start()
    world.add_machine("n4")
    term = leader.raft.current_term
    granted(world, join(world, "n4"))
    assert leader.raft.configuration.get("n4") is not None
    world.kill(others(world, leader.node_id)[0])
    write(world)
    world.run(ELECTION_S)
    write(world)
    assert leader_of(world) is leader
    assert leader.raft.current_term == term
    assert leader.raft.configuration.quorum == 2
    assert not leader.raft.configuration.is_voter("n4")
    check(world)


def test_a_new_node_asks_again_if_the_others_do_not_know_of_its_addition():
    """The leader adds a node and crashes. Only the new node has received that entry, and the next leader never contacts it."""
    world, traffic, leader = start()
    world.add_machine("n4").joins_through = (leader.node_id,)
    held = traffic.hold(AppendEntries, where=lambda sent: sent.target != "n4")
    new = world.start("n4")
    world.until(lambda: new.raft.configuration.get("n4") is not None, ELECTION_S, "the new node has the entry")
    world.kill(leader.node_id)
    held.end()
    world.until(lambda: world.leader is not None, ELECTION_S, "another node leads")
    write(world)
    world.start(leader.node_id)
    world.until(lambda: world.configuration.is_voter("n4"), 20.0, "it has joined")


def test_a_learner_is_promoted_only_when_it_has_caught_up():
    """A new node gets heartbeats, but no entries. It stays a learner. Then it gets entries, but its responses take longer than an
    election timeout, while clients write. It still stays a learner. It becomes a voter when its responses are fast."""
    world, traffic, leader = start(snapshot_entries=1000)
    to_new = traffic.hold(AppendEntries, target="n4")
    new = add(world, "n4")
    write_on(world, 2.0)
    assert leader.raft.is_active("n4")
    assert not leader.raft.configuration.is_voter("n4")
    to_new.end()
    world.network.script = lambda source, _, message: (
        0.4 if source == "n4" and isinstance(message, AppendReply) else 0.0
    )
    write_on(world, 2.0)
    assert leader.raft.progress["n4"].match_index > 100, "it gets the entries"
    assert new.raft.log.last_index > leader.raft.progress["n4"].match_index
    assert not leader.raft.configuration.is_voter("n4")
    world.network.script = None
    write_on(world, 1.0)
    assert leader.raft.configuration.is_voter("n4")
    check(world)


@pytest.mark.quick
def test_a_permanent_learner_that_has_fallen_behind_is_promoted_only_after_its_snapshot():
    promote_a_learner_that_has_fallen_behind()


def test_a_repeated_join_of_a_node_with_new_data_does_not_remove_it_again():
    """A node that has lost its data joins again. It asks twice, because a transfer delays both requests. The first request replaces
    the old instance and succeeds. The second one must not remove the new instance again."""
    world, traffic, leader = start()
    lost, other = others(world, leader.node_id)
    world.kill(lost)
    world.machines[lost].disk.wiped()
    new = world.start(lost)
    world.run(0.3)
    traffic.hold(TimeoutNow)
    handover = ask(leader, lambda: leader.node.transfer(other, 2.0))
    first, second = join(world, lost), join(world, lost)
    granted(world, first)
    while not second.is_there or not handover.is_there:
        member = leader.raft.committed_configuration[1].get(lost)
        assert member is not None and member.instance_id == new.instance_id
        world.run(0.001)
    assert second.error is None
    world.until(lambda: world.configuration.is_voter(lost), ELECTION_S, "it has caught up")
    check(world)


def write_on(world: World, seconds: float) -> None:
    """Let clients write all the time."""
    end = world.clock.rightNow + seconds
    while world.clock.rightNow < end:
        world.clients.put("k", leader_of(world).node_id)
        world.run(0.01)


def test_a_promoted_learner_votes_even_if_it_does_not_know_of_its_promotion():
    """The leader of two voters and a learner makes the learner a voter. It crashes before the learner knows it. The other voter needs
    the learner's vote."""
    world, traffic, leader = start(voters=2)
    (follower,) = (world.process(name) for name in others(world, leader.node_id))
    promotion = traffic.hold(AppendEntries, target="n3", where=promotes_n3)
    learner = add(world, "n3")
    world.until(lambda: world.configuration.is_voter("n3"), ELECTION_S, "n3 is a voter")
    world.kill(leader.node_id)
    world.until(lambda: leads(follower), ELECTION_S, "the other voter leads")
    assert promotion.held
    assert not learner.raft.configuration.is_voter("n3")
    votes = traffic.messages(VoteReply, source="n3", target=follower.node_id)
    assert [vote.message.granted for vote in votes] == [True]
    promotion.end()
    write(world)
    assert learner.raft.configuration.is_voter("n3")
    check(world)


def promotes_n3(sent: SentMessage) -> bool:
    configurations = [entry.configuration for entry in sent.message.entries if entry.kind is EntryKind.CONFIGURATION]
    return any(configuration.is_voter("n3") for configuration in configurations)


def test_a_frozen_node_does_not_count_as_healthy():
    """One of three nodes freezes, and another one becomes the leader. The new leader has never heard the frozen node, so it must not
    count it as healthy. It rejects removing the third node, which it needs for a majority. After the frozen node continues, it counts
    as healthy."""
    world, _, old = start()
    new, frozen = (world.process(node_id) for node_id in others(world, old.node_id))
    frozen.stop_acting()
    ask(old, lambda: old.node.transfer(new.node_id, 2.0))

    def seen() -> tuple[bool | None, int | None]:
        members = new.node.members()
        health = next(each.healthy for each in members if each.member.node_id == frozen.node_id)
        return health, failure_tolerance(members)

    world.until(lambda: leads(new), ELECTION_S, "the new leader")
    removed = ask(new, lambda: new.node.remove(old.node_id, False, 2.0))
    found = []
    while not removed.is_there:
        found.append(seen())
        world.run(0.001)
    assert [key for key, _ in itertools.groupby(found)] == [(None, None), (False, 0)]
    assert isinstance(removed.error, QuorumAtRisk)
    frozen.act_again()
    world.until(lambda: seen() == (True, 1), ELECTION_S, "it is healthy")
    check(world)


# A paused node


@pytest.mark.parametrize("change", ["join", "remove"])
def test_a_change_that_waited_in_a_paused_node_does_not_undo_a_later_one(change):
    """A request waits in the socket of a paused follower. The operator has repeated it through the leader, and has then made the
    opposite change. When the follower continues, nobody waits for the old request any longer."""
    world = world_of()
    elect(world, "n1")
    servers, follower = RealWorld(world), world.process("n2")
    if change == "remove":
        add(world, "n4")
    before = [member.node_id for member in world.configuration.members]
    follower.stop_acting()
    world.run(2 * admission.SHORT_PAUSE_S)
    waiting = servers.connect("n2")
    body = {"node_id": "n4"} | ({"raft_addr": "n4:9011"} if change == "join" else {})
    waiting.request("POST", f"/raft/{change}", {"Content-Type": "application/json"}, json.dumps(body).encode("ascii"))
    follower.act_again()
    response = waiting.response()
    assert [member.node_id for member in world.configuration.members] == before
    assert (response.code, response.json["retryable"]) == (503, True)
