"""A leader hands over: on request, with a full disk, or after its removal (thesis, sections 3.10 and 4.2.2)."""

from __future__ import annotations

import pytest
from attrs import evolve

from minicloud.raft.errors import InvalidChange, Rejected, TransferPending
from minicloud.raft.messages import AppendReply, Envelope, TimeoutNow
from minicloud.raft.role import Role
from tests.unit.raft.lone import ABC, TERM, follower, leader, receivers
from tests.unit.raft.network import ELECTION_TICKS, learner, member, voters


def test_a_leader_that_steps_down_names_the_responding_voter_with_the_longest_log() -> None:
    server = leader(configuration=voters("abcde").with_member(learner("l")))
    server.propose(1, 1, 1)
    for node_id, index in (("b", 5), ("l", 5), ("c", 3), ("d", 4)):
        server.acknowledge(node_id, index)
    server.tick(ELECTION_TICKS, hearing="cdl")
    raft = server.raft
    assert raft.step_down() == (Envelope("d", TimeoutNow(TERM)),)
    assert (raft.role, raft.leader_id, raft.current_term, raft.voted_for) == (Role.FOLLOWER, None, TERM, "a")


def test_a_follower_that_steps_down_only_forgets_its_leader() -> None:
    raft = follower().raft
    assert (raft.step_down(), raft.leader_id, raft.current_term) == ((), None, TERM)


def test_the_target_of_a_transfer_is_told_once_and_only_when_it_has_acknowledged_the_whole_log() -> None:
    server = leader()
    server.propose(1, 1)
    server.raft.transfer_leadership("c")
    assert receivers(server.acknowledge("c", 3), TimeoutNow) == ""
    assert receivers(server.acknowledge("c"), TimeoutNow) == "c"
    assert receivers(server.acknowledge("bc") + server.tick(3), TimeoutNow) == ""
    with pytest.raises(TransferPending):
        server.propose()


def test_the_successor_is_chosen_by_what_it_has_acknowledged_and_not_by_what_was_sent() -> None:
    server = leader()
    server.propose()
    server.acknowledge("c")
    assert server.raft.transfer_leadership(None) == "c"


def test_a_transfer_waits_for_entries_that_the_leader_has_not_saved_yet() -> None:
    """The target could not win the leader's vote without them."""
    server = leader()
    server.raft.propose([b"x"])
    server.raft.transfer_leadership("c")
    assert receivers(server.flush(), TimeoutNow) == ""


def test_a_voter_whose_demotion_is_not_committed_yet_is_no_successor() -> None:
    server = leader()
    server.raft.change_configuration(ABC.with_member(learner("b")))
    assert server.raft.transfer_leadership(None) == "c"


def test_a_transfer_outlasts_a_new_link_of_its_target() -> None:
    server = leader()
    server.raft.transfer_leadership("c")
    server.raft.link_up("c", has_new_data=True)
    assert receivers(server.flush(), TimeoutNow) == ""
    assert receivers(server.acknowledge("c"), TimeoutNow) == "c"


def test_a_transfer_does_not_outlast_the_term() -> None:
    server = leader()
    server.raft.transfer_leadership("c")
    for sender in "bc":
        server.step(sender, AppendReply(TERM + 1, False, 0))
    assert receivers(server.become(Role.LEADER) + server.acknowledge("c"), TimeoutNow) == ""
    server.propose()


@pytest.mark.parametrize(("target", "reason"), [("a", "already leads"), ("l", "not a voter"), ("z", "not a voter")])
def test_a_rejected_transfer_says_why_and_blocks_no_writes(target: str, reason: str) -> None:
    server = leader(configuration=ABC.with_member(learner("l")))
    with pytest.raises(Rejected, match=reason):
        server.raft.transfer_leadership(target)
    server.propose()


def test_the_removal_of_a_voter_commits_what_the_remaining_majority_has() -> None:
    server = leader(configuration=voters("ab"))
    server.propose()
    assert server.raft.change_configuration(voters("a")) == (4, TERM)
    server.flush()
    assert server.raft.commit_index == 4


def test_the_last_voter_cannot_be_removed() -> None:
    server = leader(configuration=voters("a").with_member(learner("b")))
    with pytest.raises(InvalidChange):
        server.raft.change_configuration(server.raft.configuration.without("a"))


def test_a_removed_leader_names_no_successor_that_lacks_its_unsaved_entries() -> None:
    server = leader(configuration=voters("ab"))
    server.raft.change_configuration(voters("b"))
    server.flush()
    server.raft.propose([b"x"])
    assert receivers(server.acknowledge("b", 3), TimeoutNow) == ""
    assert server.raft.role is Role.FOLLOWER


def test_a_leader_whose_data_folder_is_recorded_can_remove_itself() -> None:
    server = leader(configuration=ABC.with_member(evolve(member("a"), instance_id="one")), instance_id="one")
    server.raft.change_configuration(voters("bc"))
    assert receivers(server.flush() + server.acknowledge("bc"), TimeoutNow) == "b"
    assert server.raft.role is Role.FOLLOWER
