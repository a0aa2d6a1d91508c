"""A write is acknowledged only if it was applied, and reported as lost only if it never will be."""

from functools import partial

import pytest

from minicloud.kv.commands import Put
from minicloud.node import driver
from minicloud.node.errors import ProposalLost, ProposalUnresolved
from minicloud.raft.entries import Entry
from minicloud.raft.messages import AppendEntries, AppendReply
from tests.sim.stage import (
    ELECTION_S,
    SMALL,
    Traffic,
    ask,
    elect,
    isolate,
    leads,
    propose_directly,
    rejoin,
    settle,
    world_of,
)


class PendingWrites:
    """Three writes in a leader's log. The test decides which entries are applied at their indexes."""

    def __init__(self):
        leader = elect(world_of(voters=1))
        self.proposals = leader.node._driver.proposals
        self.term = leader.raft.current_term
        self.first_index = leader.raft.log.last_index + 1
        self._results = {}
        for key in "abc":
            leader.node.submit(Put(key, b""), 10.0, partial(self._results.__setitem__, key))
        self.proposals.append_new()

    def apply(self, first_index, terms, outcomes):
        entries = [Entry(term, index) for index, term in enumerate(terms, first_index)]
        self.proposals.applied(entries, outcomes)

    def results(self):
        """Return the outcome, or the type of the error, of each write that has ended."""
        self.proposals.deliver()
        return {key: type(each) if isinstance(each, Exception) else each for key, each in self._results.items()}


@pytest.fixture
def writes():
    return PendingWrites()


def test_an_overwritten_write_is_not_acknowledged_with_the_outcome_of_another_write(writes):
    writes.apply(writes.first_index, [writes.term, writes.term + 1], ["own", "foreign"])
    assert writes.results() == {"a": "own", "b": ProposalLost, "c": ProposalLost}


def test_each_write_gets_its_own_outcome_if_a_batch_is_applied_in_parts(writes):
    writes.apply(writes.first_index - 1, [writes.term] * 2, ["earlier", "first"])
    assert writes.results() == {"a": "first"}
    writes.apply(writes.first_index + 1, [writes.term] * 2, ["second", "third"])
    assert writes.results() == {"a": "first", "b": "second", "c": "third"}


def test_a_write_that_a_snapshot_covers_is_not_reported_as_lost(writes):
    writes.proposals.give_up(writes.first_index)
    writes.apply(writes.first_index + 1, [writes.term + 1], ["foreign"])
    assert writes.results() == {"a": ProposalUnresolved, "b": ProposalLost, "c": ProposalLost}


def put(process, key):
    return ask(process, lambda: process.node.propose(Put(key, b""), 60.0))


def test_no_write_is_reported_as_lost_if_its_leader_is_elected_again(monkeypatch):
    monkeypatch.setattr(driver, "MAX_APPLY_S", -1.0)  # one entry in each round
    world = world_of()
    leader = elect(world)
    traffic = Traffic(world)
    traffic.only_candidate(leader.node_id)
    traffic.hold(AppendEntries)
    responses = [put(leader, "a"), put(leader, "b")]
    silence = traffic.hold(target=leader.node_id)
    world.until(lambda: not leads(leader), ELECTION_S)
    silence.end()
    world.until(lambda: leads(leader), ELECTION_S)
    responses.append(put(leader, "c"))
    world.run(0.01)
    traffic.release()
    settle(world)
    assert all(each.is_there for each in responses)
    assert [each.error or each.result.revision for each in responses] == [
        leader.node.store.get(key).revision for key in "abc"
    ]


def test_a_write_that_returns_to_its_leader_in_a_snapshot_is_not_reported_as_lost():
    world = world_of(**SMALL)
    old = elect(world)
    Traffic(world).hold(AppendReply, target=old.node_id)
    first_index = old.raft.log.last_index + 1
    responses = [put(old, "k")]
    world.run(0.02)
    isolate(world, old.node_id)
    responses += [put(old, "never sent") for _ in range(30)]
    world.until(lambda: world.leader not in (None, old), ELECTION_S)
    while world.leader.raft.log.base_index <= first_index:
        propose_directly(world, Put("other", b""))
    rejoin(world, old.node_id)
    settle(world)
    assert old.node.store.get("k") is not None
    covered = responses[: old.node.restored_revision - first_index + 1]
    assert {type(each.error) for each in covered} == {ProposalUnresolved}
