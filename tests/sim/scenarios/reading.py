"""Steps of the scenarios with reads, and the scenarios that catch planted bugs."""

from __future__ import annotations

from minicloud.raft.messages import (
    AppendEntries,
    ReadIndexReply,
)
from tests.sim.stage import (
    ELECTION_S,
    Traffic,
    ask,
    check,
    elect,
    leads,
    settle,
    succeeded,
    world_of,
    write,
)


def read_after_a_pause():
    """A follower requests a read index, and freezes before it gets the response. The leader changes, a write succeeds, and the
    follower gets another read. When it continues, it requests both reads again, and only then gets the old response."""
    world = world_of()
    old = elect(world, "n1")
    write(world)
    settle(world)
    traffic, reader = Traffic(world), world.process("n3")
    messages = traffic.hold(target="n3")
    world.clients.get("k", "n3")
    world.until(lambda: traffic.messages(ReadIndexReply), 0.1, "the response")
    reply = traffic.messages(ReadIndexReply)[0]
    reader.stop_acting()
    ask(old, lambda: old.node.transfer("n2", 2.0))
    world.until(lambda: leads(world.process("n2")), ELECTION_S, "n2 leads")
    two = write(world, via="n2")
    late = world.clients.get("k", "n3")
    world.run(reader.node._driver.reads._retry_s)
    reader.act_again()
    world.run(0.02)
    traffic.deliver(reply)
    world.run(0.02)
    assert late.status == "under way"
    traffic.release(messages)
    assert succeeded(world, late).value == two.number
    check(world)


def read_from_a_deposed_leader():
    """A leader freezes, another node is elected, and a write succeeds. The old leader continues and begins to confirm a read. Then it
    learns the new term."""
    world = world_of()
    old = elect(world, "n1")
    write(world)
    settle(world)
    traffic = Traffic(world)
    messages = traffic.hold(target="n1")
    old.stop_acting()
    traffic.only_candidate("n2")
    world.until(lambda: leads(world.process("n2")), ELECTION_S, "n2 leads")
    two = write(world, via="n2")
    old.act_again()
    late = world.clients.get("k", "n1")
    world.run(0.002)
    assert [read.round > 0 for read in old.raft.leading.reads] == [True]
    traffic.deliver(next(sent for sent in messages.held if isinstance(sent.message, AppendEntries)))
    world.run(0.02)
    assert not leads(old)
    assert late.status == "under way"
    traffic.release(messages)
    assert succeeded(world, late).value == two.number
    check(world)
