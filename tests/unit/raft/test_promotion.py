"""A learner may become a voter only while it is caught up (thesis, section 4.2.1)."""

from __future__ import annotations

import pytest

from minicloud.raft.configuration import Member, Suffrage
from minicloud.raft.messages import AppendEntries, AppendReply, InstallSnapshot
from tests.unit.raft.lone import ABC, leader
from tests.unit.raft.network import ELECTION_TICKS, RaftNetwork, learner, led, member


def with_learner() -> RaftNetwork:
    """Return a network in which ``a`` is the only voter, and the learner ``b`` has its whole log."""
    network = led("a", non_members="b")
    network.change(network["a"].configuration.with_member(learner("b")))
    assert is_promotable(network)
    return network


def is_promotable(network: RaftNetwork) -> bool:
    return network["a"].caught_up_learner() == learner("b")


def write_steadily(network: RaftNetwork, round_trip_ticks: int) -> list[bool]:
    """Write at each tick, while the learner's acknowledgements arrive late. Return whether it may be promoted at each tick."""
    network.holding = lambda packet: isinstance(packet.message, AppendReply)
    on_the_way = [[] for _ in range(round_trip_ticks)]
    promotable = []
    for _ in range(5 * ELECTION_TICKS):
        network.propose(b"x")
        network.settle()
        on_the_way.append(network.held)
        network.held = []
        for packet in on_the_way.pop(0):
            network.deliver(packet)
        assert network["a"].progress["b"].match_index < network["a"].log.last_index
        network.tick()
        promotable.append(is_promotable(network))
    return promotable


def test_a_learner_that_gets_no_more_entries_counts_as_caught_up_for_one_election_timeout() -> None:
    network = with_learner()
    network.holding = lambda packet: isinstance(packet.message, AppendEntries)
    network.propose(b"x")
    for _ in range(ELECTION_TICKS):
        assert is_promotable(network)
        network["a"].still_arriving("b")
        network.tick()
    assert network["a"].is_active("b") and not is_promotable(network)
    network.release()
    assert is_promotable(network)


@pytest.mark.parametrize("absent_ticks", [0, 3 * ELECTION_TICKS])
def test_a_learner_that_was_caught_up_and_now_needs_a_snapshot_is_not_promoted(absent_ticks: int) -> None:
    network = with_learner()
    network.crash("b")
    network["a"].link_lost("b")
    network.write(b"x")
    network.take_snapshot("a")
    network.tick(count=absent_ticks)
    network.holding = lambda packet: isinstance(packet.message, InstallSnapshot)
    network.start("b")
    network.wait_for(lambda: bool(network.held))
    assert network["a"].is_active("b") and not is_promotable(network)
    network.release()
    assert is_promotable(network)


def test_a_learner_whose_link_has_closed_must_confirm_its_log_again() -> None:
    """It may be dead, or may have lost entries."""
    network = with_learner()
    network["a"].link_lost("b")
    assert not is_promotable(network)
    network.settle()
    assert is_promotable(network)


@pytest.mark.parametrize("round_trip_ticks", [1, 3])
def test_a_learner_is_promoted_under_steady_writes_although_it_never_has_the_whole_log(round_trip_ticks: int) -> None:
    assert all(write_steadily(with_learner(), round_trip_ticks))


def test_a_learner_is_not_promoted_while_each_round_takes_an_election_timeout() -> None:
    assert not any(write_steadily(with_learner(), ELECTION_TICKS)[ELECTION_TICKS:])


@pytest.mark.parametrize(("round_ticks", "promotable"), [(ELECTION_TICKS - 1, True), (ELECTION_TICKS, False)])
def test_a_learner_behind_a_slow_link_is_promoted_after_a_round_within_an_election_timeout(
    round_ticks: int, promotable: bool
) -> None:
    network = led("a", non_members="b")
    network.tick(count=3 * ELECTION_TICKS)
    network.holding = lambda packet: isinstance(packet.message, AppendEntries)
    raft = network["a"]
    target_index = network.change(raft.configuration.with_member(learner("b")))
    network.propose(b"x")
    network.tick(count=round_ticks)
    raft.step("b", AppendReply(raft.current_term, True, target_index - 1))
    assert not is_promotable(network), "the round is not over"
    raft.step("b", AppendReply(raft.current_term, True, target_index))
    assert is_promotable(network) == promotable


def test_a_round_ends_only_when_the_learner_has_even_the_uncommitted_entries_from_its_start() -> None:
    server = leader(configuration=ABC.with_member(learner("d")))
    server.tick(ELECTION_TICKS, hearing="bcd")
    server.raft.propose([b"x", b"x"])
    server.acknowledge("d", 2)
    server.acknowledge("d", 3)
    assert server.raft.caught_up_learner() is None


def test_a_learner_is_promoted_by_default() -> None:
    newcomer = Member("d", "d:1", "d:2", Suffrage.LEARNER)
    assert leader(configuration=ABC.with_member(newcomer)).raft.caught_up_learner() == newcomer


@pytest.mark.parametrize("other", [learner("d"), member("d", Suffrage.LEARNER, auto_promote=False)])
def test_a_silent_or_permanent_learner_does_not_hold_up_another_one(other: Member) -> None:
    server = leader(configuration=ABC.with_member(other).with_member(learner("e")))
    server.tick(ELECTION_TICKS, hearing="be" if other.auto_promote else "bde")
    assert server.raft.caught_up_learner() == learner("e")
