"""What a leader remembers of acknowledgements, and when it stops trusting them. Disks can lose data, and can be replaced."""

from __future__ import annotations

import pytest
from attrs import evolve

from minicloud.raft.messages import AppendEntries, AppendReply, Heartbeat
from minicloud.raft.progress import Acknowledged
from minicloud.raft.role import Role
from tests.unit.raft.lone import TERM, Lone, leader, messages
from tests.unit.raft.network import SETTINGS, learner, member, voters


def with_folder(instance_id: str):
    return voters("abcde").with_member(evolve(member("b"), instance_id=instance_id))


def half_acknowledged(instance_id: str = "") -> Lone:
    """Return a leader of five voters that has committed entry 2. Only ``b`` has acknowledged entry 3."""
    server = leader(configuration=with_folder(instance_id))
    server.propose()
    server.acknowledge("b")
    return server


def announced_to_b(server: Lone) -> int:
    (heartbeat,) = messages(server.tick(SETTINGS.heartbeat_ticks), Heartbeat, "b")
    return heartbeat.commit_index


@pytest.mark.parametrize("event", ["link_up", "link_lost"])
def test_after_a_change_of_its_link_a_follower_is_told_to_commit_only_when_it_has_confirmed_its_log(event: str) -> None:
    server = half_acknowledged()
    getattr(server.raft, event)("b")
    assert [probe.prev_log_index for probe in messages(server.flush(), AppendEntries, "b")] == [3]
    assert announced_to_b(server) == 0
    server.acknowledge("b")
    assert announced_to_b(server) == 2


@pytest.mark.parametrize(("has_new_data", "commit_index"), [(False, 3), (True, 2)])
def test_the_acknowledgements_of_a_replaced_data_folder_do_not_count(has_new_data: bool, commit_index: int) -> None:
    server = half_acknowledged()
    server.raft.link_up("b", has_new_data)
    server.acknowledge("c")
    assert server.raft.commit_index == commit_index


@pytest.mark.parametrize(
    ("old", "new", "commit_index"), [("one", "one", 3), ("", "one", 3), ("one", "", 3), ("one", "two", 2)]
)
def test_a_configuration_that_names_another_data_folder_discards_the_acknowledgements(
    old: str, new: str, commit_index: int
) -> None:
    server = half_acknowledged(old)
    server.raft.change_configuration(with_folder(new))
    server.acknowledge("c", 3)
    assert server.raft.commit_index == commit_index


def test_a_follower_that_rejects_what_it_has_acknowledged_no_longer_counts_and_gets_the_whole_log() -> None:
    server = half_acknowledged()
    server.raft.link_up("b")
    server.flush()
    (probe,) = messages(server.step("b", AppendReply(TERM, False, 3)))
    assert probe.prev_log_index == 0
    server.acknowledge("c")
    assert server.raft.commit_index == 2
    assert server.raft.acknowledged_by("b") == Acknowledged(TERM, match_index=3, commit_index=2)


@pytest.mark.parametrize(("event", "rejected_index"), [("link_up", 2), ("message_lost", 3)])
def test_another_late_rejection_is_no_sign_of_a_loss(event: str, rejected_index: int) -> None:
    server = half_acknowledged()
    getattr(server.raft, event)("b")
    server.step("b", AppendReply(TERM, False, rejected_index))
    server.acknowledge("c")
    assert server.raft.commit_index == 3


def test_acknowledgements_are_remembered_beyond_the_term_until_the_data_folder_is_new() -> None:
    """They expose a member that comes back with an old copy of its folder."""
    server = half_acknowledged()
    raft = server.raft
    server.acknowledge("c", 2)
    remembered = Acknowledged(TERM, match_index=3, commit_index=2)
    assert (raft.acknowledged_by("b"), raft.acknowledged_by("z")) == (remembered, Acknowledged())
    server.step("c", Heartbeat(TERM + 1, 0))
    raft.link_up("b")
    assert raft.acknowledged_by("b") == remembered
    server.become(Role.LEADER)
    assert raft.acknowledged_by("b") == remembered
    server.acknowledge("cd")
    server.acknowledge("e", 3)
    assert raft.acknowledged_by("e") == Acknowledged(TERM + 2, match_index=3, commit_index=3)
    for node_id in "bz":
        raft.link_up(node_id, has_new_data=True)
        assert raft.acknowledged_by(node_id) == Acknowledged()


def test_a_follower_stays_with_its_leader_when_another_member_has_new_data() -> None:
    server = Lone()
    server.step("b", Heartbeat(TERM, 0))
    server.raft.link_up("c", has_new_data=True)
    assert (server.flush(), server.raft.leader_id) == ([], "b")


def test_a_commit_stays_although_a_follower_that_was_needed_for_it_has_lost_its_data() -> None:
    server = leader(max_apply_entries=1)
    server.propose(1, 1, 1, 1)
    server.raft.step("b", AppendReply(TERM, True, 6))
    server.raft.step("c", AppendReply(TERM, True, 5))
    assert server.raft.acknowledged_by("b") == Acknowledged(TERM, match_index=6, commit_index=6)
    server.raft.link_up("b", has_new_data=True)
    server.propose()
    assert server.raft.last_applied == 6


@pytest.mark.parametrize("removed", ["b", "l"])
def test_the_removal_of_a_member_keeps_what_the_others_have_acknowledged(removed: str) -> None:
    server = leader(configuration=with_folder("one").with_member(learner("l")).with_member(learner("m")))
    server.raft.change_configuration(server.raft.configuration.without(removed))
    assert [server.raft.acknowledged_by(node_id).match_index for node_id in "cm"] == [2, 2]
