"""A fault in the code of a node stops the node."""

import contextlib

import pytest

from minicloud.kv.commands import Put
from minicloud.node.errors import NodeError, ProposalUnresolved
from minicloud.node.members.join_request import JoinRequest
from minicloud.raft.messages import HeartbeatReply
from minicloud.raft.ready import Ready
from tests.sim.stage import ask, elect, world_of
from tests.sim.violation import Violation

pytestmark = pytest.mark.logs_failure(of=[AssertionError])


def broken(*_):
    raise AssertionError("an impossible state")


def tick(process):
    """The test lets time pass, which causes a tick."""


def receive(process):
    process.runner.link_events.message_received("n2", HeartbeatReply(1, 0))


def change(process):
    process.node.join(JoinRequest("n9", "n9:9011", ""), 1.0).addErrback(
        lambda failure: failure.trap(AssertionError, NodeError)
    )


def propose(process):
    process.node.propose(Put("k", b"v"), 1.0).addErrback(lambda failure: failure.trap(NodeError))


@pytest.mark.thorough(but_first=3)
@pytest.mark.parametrize(
    ("method", "act"), [("tick", tick), ("step", receive), ("change_configuration", change), ("propose", propose)]
)
@pytest.mark.parametrize("is_open", [False, True])
def test_a_fault_in_consensus_stops_the_node_after_any_input(method, act, is_open, monkeypatch):
    """An input while a Ready is open is a fault too: consensus would decide by a log that may still change."""
    world = world_of()
    leader = elect(world)
    if is_open:
        leader.node._driver.gate.ready = Ready()
    else:
        monkeypatch.setattr(leader.raft, method, broken)
    with contextlib.suppress(AssertionError, NodeError):
        act(leader)
    assert act in (tick, propose) or leader.failure is not None, "at once, and not only at the next tick"
    with pytest.raises(Violation):
        world.run(0.05)
    assert isinstance(leader.failure, AssertionError)
    assert not leader.node._driver.is_running


def test_a_fault_while_a_write_is_applied_stops_the_node_and_leaves_the_outcome_unknown():
    world = world_of(1)
    leader = elect(world)
    leader.node._driver._apply_one = broken
    proposal = ask(leader, lambda: leader.node.propose(Put("k", b"v"), 1.0))
    with pytest.raises(Violation):
        world.run(0.1)
    assert isinstance(leader.failure, AssertionError)
    assert isinstance(proposal.error, ProposalUnresolved)
