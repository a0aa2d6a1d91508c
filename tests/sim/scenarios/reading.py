"""Steps of the scenarios with reads, and the scenarios that catch planted bugs."""

from __future__ import annotations

from minicloud.raft.messages import (
    AppendEntries,
    AppendReply,
    Heartbeat,
    ReadIndexReply,
    ReadIndexRequest,
    TimeoutNow,
)
from tests.sim.stage import (
    ELECTION_S,
    SentMessage,
    Traffic,
    add,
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


# A follower's read without a round


def _depose(world, traffic, *left_behind):
    """n2 takes over and a write succeeds, while n1 and the nodes ``left_behind`` hear nothing of it. Returns the write."""
    side = {"n1", *left_behind}
    traffic.hold(where=lambda sent: (sent.source in side) != (sent.target in side))
    traffic.deliver(SentMessage("n1", "n2", TimeoutNow(world.process("n1").raft.current_term)))
    world.until(lambda: leads(world.process("n2")), 0.1, "n2 leads")
    newer = write(world, via="n2")
    assert leads(world.process("n1"))
    return newer


def _read_beside_the_deposed_leader(world, traffic, reader):
    newer = _depose(world, traffic, reader)
    late = world.clients.get("k", reader)
    world.run(0.03)
    assert leads(world.process("n1")) and traffic.messages(ReadIndexRequest, source=reader, target="n1")
    traffic.release()
    assert succeeded(world, late).value == newer.number
    check(world)


def _led_by_n1(voters):
    world = world_of(voters)
    elect(world, "n1")
    write(world)
    settle(world)
    return world


def read_on_a_learner_of_a_deposed_leader():
    """The two other voters need neither the leader nor the learner to elect a new leader."""
    world = _led_by_n1(3)
    add(world, "n4", voter=False)
    settle(world)
    _read_beside_the_deposed_leader(world, Traffic(world), "n4")


def read_in_a_minority_of_two():
    """Of five voters, three elect a new leader."""
    world = _led_by_n1(5)
    _read_beside_the_deposed_leader(world, Traffic(world), "n5")


def read_beside_a_leader_that_removes_itself():
    """Three of four voters remain, and two of them elect a new leader. The old one and the reader are two, but only one votes."""
    world = _led_by_n1(4)
    old, traffic = world.process("n1"), Traffic(world)
    traffic.hold(AppendReply, target="n1")
    ask(old, lambda: old.node.remove("n1", False, 10.0))
    world.until(
        lambda: not any(each.raft.configuration.is_voter("n1") for each in world.up), 0.1, "all have the change"
    )
    _read_beside_the_deposed_leader(world, traffic, "n4")


def read_before_the_no_op():
    """The new leader does not know yet that the last write of its predecessor is committed, and neither does the reader."""
    world = _led_by_n1(3)
    traffic = Traffic(world)
    traffic.hold(Heartbeat, source="n1")
    newer = write(world)
    world.kill("n1")
    traffic.only_candidate("n2")
    traffic.hold(AppendEntries, source="n2")
    world.until(lambda: world.process("n3").raft.leader_id == "n2", ELECTION_S, "n2 leads")
    late = world.clients.get("k", "n3")
    world.run(0.05)
    traffic.release()
    assert succeeded(world, late).value == newer.number
    check(world)


def read_on_a_follower_that_votes_later():
    """n3 asks for a read, and then helps to elect n2. The old leader's response is good for that read, but not for one that begins
    after n2's write, although n3's store is as old for both."""
    world = _led_by_n1(3)
    traffic = Traffic(world)
    requests = traffic.hold(ReadIndexRequest)
    world.clients.get("k", "n3")
    world.until(lambda: requests.held, 0.1, "the request")
    newer = _depose(world, traffic)
    late = world.clients.get("k", "n3")
    world.run(0.01)
    traffic.deliver(requests.held[0])
    world.until(lambda: traffic.messages(ReadIndexReply, source="n1"), 0.1, "the old leader responds")
    traffic.deliver(traffic.messages(ReadIndexReply, source="n1")[0])
    world.run(0.01)
    assert late.status == "under way"
    traffic.release()
    assert succeeded(world, late).value == newer.number
    check(world)


def read_behind_a_request_under_way():
    """The response to n3's request is late, and a write succeeds without n3. A read that begins now needs a request of its own."""
    world = _led_by_n1(3)
    traffic = Traffic(world)
    replies = traffic.hold(ReadIndexReply)
    traffic.hold(AppendEntries, target="n3")
    world.clients.get("k", "n3")
    world.until(lambda: replies.held, 0.1, "the response")
    newer = write(world)
    late = world.clients.get("k", "n3")
    world.run(0.01)
    traffic.deliver(replies.held[0])
    world.run(0.01)
    traffic.release()
    assert succeeded(world, late).value == newer.number
    check(world)
