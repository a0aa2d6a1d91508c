"""Reads, and the outcomes of writes."""

from __future__ import annotations

import pytest
from attrs import evolve

from minicloud.raft.entries import EntryKind
from minicloud.raft.messages import (
    AppendEntries,
    AppendReply,
    Heartbeat,
    HeartbeatReply,
    ReadIndexReply,
    ReadIndexRequest,
)
from minicloud.raft.role import Role
from tests.sim.scenarios import reading
from tests.sim.scenarios.reading import read_after_a_pause, read_from_a_deposed_leader
from tests.sim.stage import (
    ELECTION_S,
    Traffic,
    check,
    elect,
    leader_of,
    leads,
    settle,
    succeeded,
    world_of,
    write,
)
from tests.sim.world import World
from tests.support.stores import command_of
from tests.support.world import RealWorld


def leader_whose_no_op_waits():
    """n2 leads, but has not committed an entry of its term. It does not know that an acknowledged write of n1's term is committed.

    Returns the world, the old write and the new one, and the rule that holds back n2's no-op.
    """
    world = world_of()
    elect(world, "n1")
    old = write(world)
    settle(world)
    traffic = Traffic(world)
    traffic.hold(Heartbeat, source="n1")
    new = write(world)
    world.kill("n1")
    traffic.only_candidate("n2")
    no_op = traffic.hold(AppendEntries, source="n2")
    leader = world.process("n2")
    world.until(lambda: leads(leader), ELECTION_S, "n2 leads")
    assert old.revision <= leader.raft.commit_index < new.revision < leader.raft.leading.term_start_index
    return world, old, new, no_op


def test_a_read_waits_for_the_new_leaders_no_op():
    """The leader's commit index may be too low for an acknowledged write. The same holds for reads through a follower."""
    world, old, new, no_op = leader_whose_no_op_waits()
    reads = [world.clients.get("k", via) for via in ("n2", "n3")]
    world.run(0.4)
    assert leads(world.process("n2")), "a majority confirms its leadership all the time"
    assert world.store("n2").get("k").revision == old.revision, "a read would return this"
    assert [call.status for call in reads] == ["under way", "under way"]
    no_op.end()
    assert [succeeded(world, call).value for call in reads] == [new.number, new.number]
    check(world)


def test_a_read_fails_if_the_no_op_does_not_commit_in_time():
    """The same, but the no-op never commits. The reads fail."""
    world, _, _, _ = leader_whose_no_op_waits()
    reads = [world.clients.get("k", via) for via in ("n2", "n3")]
    world.until(lambda: all(call.is_settled for call in reads), 3, "responses")
    assert leader_of(world).raft.commit_index < leader_of(world).raft.leading.term_start_index
    assert [call.status for call in reads] == ["refused", "refused"]
    check(world)


def test_a_repeated_read_request_gets_a_new_read_index():
    """The leader's response to a follower's read request is late, so the follower asks again. Another read waits by then.

    A write has succeeded in the meantime, so the late response is too old for the second read. It must not complete any read.
    """
    world = world_of()
    elect(world, "n1")
    one = write(world)
    settle(world)
    traffic = Traffic(world)
    replies = traffic.hold(ReadIndexReply, target="n2")
    behind = traffic.hold(AppendEntries, target="n2")
    first = world.clients.get("k", "n2")
    world.until(lambda: replies.held, 0.1, "the first response")
    late = replies.held[0]
    two = write(world)
    second = world.clients.get("k", "n2")
    world.until(lambda: len(replies.held) == 3, 1, "a response to the second read, and one to the repeated request")
    assert world.store("n2").applied_index == one.revision == late.message.read_index < two.revision
    traffic.deliver(late)
    world.run(0.02)
    assert [first.status, second.status] == ["under way", "under way"]
    assert all(sent.message.read_index >= two.revision for sent in replies.held[1:])
    ids = [sent.message.request_id for sent in traffic.messages(ReadIndexRequest, source="n2")]
    assert len(set(ids)) == len(ids) >= 3
    traffic.release(replies, behind)
    assert [succeeded(world, call).value for call in (first, second)] == [two.number, two.number]
    check(world)


def deposed_leader():
    """n1 was paused while n2 was elected and a write succeeded. n1 continues without knowing it.

    It has a read from before that write, and one from after it. Returns the world, its traffic, the two writes, the two reads, and the
    messages to n1: the confirmations of the first read, and the rule that holds back the rest.
    """
    world = world_of()
    old = elect(world, "n1")
    one = write(world)
    settle(world)
    traffic = Traffic(world)
    confirmations = traffic.hold(HeartbeatReply, AppendReply, target="n1")
    early = world.clients.get("k", "n1")
    world.until(lambda: len(confirmations.held) == 2, 0.1, "the confirmations")
    assert old.raft.leading.reads
    confirmations.end()
    rest = traffic.hold(target="n1")
    old.stop_acting()
    traffic.only_candidate("n2")
    world.until(lambda: leads(world.process("n2")), ELECTION_S, "n2 leads")
    two = write(world, via="n2")
    old.act_again()
    late = world.clients.get("k", "n1")
    world.run(0.02)
    assert leads(old)
    assert [read.round for read in old.raft.leading.reads][:2] == [1, 0]
    assert world.store("n1").get("k").revision == one.revision
    return world, traffic, (one, two), (early, late), confirmations.held, rest


def test_a_deposed_leader_does_not_serve_its_waiting_reads():
    """n1 learns the new term before it gets the confirmations. Both reads succeed through the new leader."""
    world, traffic, (_, two), reads, confirmations, rest = deposed_leader()
    old = world.process("n1")
    newer_term = next(sent for sent in rest.held if isinstance(sent.message, AppendEntries) and sent.source == "n2")
    traffic.deliver(newer_term)
    world.run(0.005)
    assert old.raft.role is Role.FOLLOWER
    for sent in confirmations:
        traffic.deliver(sent)
    world.run(0.1)
    assert [call.status for call in reads] == ["under way", "under way"]
    traffic.release(rest)
    assert [succeeded(world, call).value for call in reads] == [two.number, two.number]
    check(world)


def test_a_round_does_not_confirm_later_reads():
    """n1 gets the confirmations first. They must not confirm reads that came later or were requested again."""
    world, traffic, (_, two), reads, confirmations, rest = deposed_leader()
    old = world.process("n1").raft
    for sent in confirmations:
        traffic.deliver(sent)
    world.run(0.01)
    assert leads(world.process("n1"))
    assert old.reads.confirmed_round == 1, "the confirmations count"
    assert [call.status for call in reads] == ["under way", "under way"]
    traffic.release(rest)
    assert [succeeded(world, call).value for call in reads] == [two.number, two.number]
    check(world)


@pytest.mark.parametrize(
    "scenario",
    [
        reading.read_on_a_learner_of_a_deposed_leader,
        reading.read_in_a_minority_of_two,
        reading.read_beside_a_leader_that_removes_itself,
        reading.read_before_the_no_op,
        reading.read_on_a_follower_that_votes_later,
        reading.read_behind_a_request_under_way,
    ],
)
def test_a_followers_request_confirms_no_stale_read(scenario):
    scenario()


def test_a_restarted_node_serves_reads_after_applying_its_log():
    """A restarted follower has its log, but has not applied it, because it does not know the commit index yet. Reads wait."""
    world = world_of(snapshot_entries=1000)
    elect(world, "n1")
    last = [write(world) for _ in range(5)][-1]
    settle(world)
    world.kill("n2")
    elect(world, "n3")  # a new leader does not know yet how far the logs match
    traffic = Traffic(world)
    appends = traffic.hold(AppendEntries, target="n2")
    restarted = world.start("n2")
    reads = [world.clients.get("k", "n2"), world.clients.get("k", "n2", min_revision=last.revision)]
    seen = world.clients.get("k", "n2", stale=True)
    world.until(lambda: traffic.messages(ReadIndexReply, target="n2"), 1, "the leader confirms the read")
    world.run(0.2)
    assert restarted.raft.log.last_index >= last.revision > restarted.node.store.applied_index
    assert succeeded(world, seen).value == 0, "a read would return this"
    assert [call.status for call in reads] == ["under way", "under way"]
    appends.end()
    assert [succeeded(world, call).value for call in reads] == [last.number, last.number]
    check(world)


@pytest.mark.parametrize("end", [World.kill, World.cut_power])
def test_a_response_to_a_read_of_an_earlier_process_does_not_count(end):
    """n3 requests a read, and restarts. Meanwhile a write succeeds, which n3 does not get. The new process requests a read, and only
    then does it get the response to the first one. If the machine has restarted, too, its clock began again."""
    world = world_of(snapshot_entries=1000)
    elect(world, "n1")
    write(world)
    settle(world)
    traffic = Traffic(world)
    missing = traffic.hold(AppendEntries, target="n3")
    entries = traffic.hold(AppendEntries, target="n2")
    newer = world.clients.put("k", "n1")
    world.until(lambda: entries.held, 0.1, "the entry is on its way")
    replies = traffic.hold(ReadIndexReply)
    world.clients.get("k", "n3")
    world.until(lambda: replies.held, 0.1, "the response to the first request")
    entries.end()
    traffic.deliver(entries.held[0])
    succeeded(world, newer)
    end(world, "n3")
    world.start("n3")
    world.until(lambda: world.process("n3").raft.leader_id == "n1", 0.2, "the new process knows the leader")
    late = world.clients.get("k", "n3")
    world.until(lambda: len(traffic.messages(ReadIndexRequest)) == 2, 0.1, "the second request")
    world.run(0.002)
    assert replies.held[0].message.read_index < newer.revision
    traffic.deliver(replies.held[0])
    world.run(0.002)
    traffic.release(missing, replies)
    assert succeeded(world, late).value == newer.number
    check(world)


@pytest.mark.parametrize("voters", [1, 3])
def test_a_restarted_cluster_returns_its_data(voters):
    """All nodes lose power and start again. Each gets a read at once, while it still applies its log."""
    world = world_of(voters, snapshot_entries=1000)
    elect(world)
    last = [write(world) for _ in range(30)][-1]
    settle(world)
    names = sorted(world.machines)
    for name in names:
        world.cut_power(name)
    for name in names:
        process = world.start(name)
        process.raft.settings = evolve(process.raft.settings, max_apply_entries=1)
    assert [process.node.store.applied_index for process in world.up] == [0] * voters
    reads = [world.clients.get("k", name) for name in names]
    assert [succeeded(world, call).value for call in reads] == [last.number] * voters
    check(world)


def commands_for(world, key):
    """Return all commands in the leader's log for a key."""
    log = leader_of(world).raft.log
    entries = log.between(log.first_index, log.last_index)
    commands = [command_of(entry) for entry in entries if entry.kind is EntryKind.COMMAND]
    return [command for command in commands if command.key == key]


@pytest.mark.parametrize("method", ["PUT", "DELETE"])
@pytest.mark.parametrize("is_reset", [True, False])
def test_a_forwarded_write_with_a_lost_response_is_not_repeated(method, is_reset):
    """A follower forwards a write. The leader applies it, but the response is lost, with or without the connection.

    The connection was used before, so Twisted would repeat a DELETE on its own.
    """
    world = world_of(snapshot_entries=1000)
    elect(world, "n1")
    servers = RealWorld(world, forward_writes=True)
    assert servers.ask("PUT", "/kv/web", body=b"first", node="n2").code == 200
    servers.network.loses_responses = True
    connection = servers.connect("n2")
    connection.request(method, "/kv/web?timeout=1s", body=b"x" if method == "PUT" else None)
    for _ in range(50):
        servers.pump()
    done = commands_for(world, "web")
    assert len(done) == 2
    assert leader_of(world).raft.last_applied == leader_of(world).raft.log.last_index, "the leader has applied it"
    if is_reset:
        servers.network.links[0][1].serverIO.loseConnection()
    response = connection.response(turns=5000)
    assert (response.code, response.problem, response.json["retryable"]) == (504, "outcome_unknown", False)
    servers.network.loses_responses = False
    for _ in range(500):
        servers.pump()
    assert commands_for(world, "web") == done
    assert servers.network.dialled == ["n1:9001"]
    check(world)


def test_a_forwarded_request_is_not_forwarded_again():
    """n1 forwards a request to the leader n2. Then n1 becomes the leader before the request arrives. n2 does not forward it again."""
    world = world_of(snapshot_entries=1000)
    elect(world, "n2")
    servers = RealWorld(world, forward_writes=True)
    connection = servers.connect("n1")
    connection.request("PUT", "/kv/web", body=b"x")
    assert world.process("n1").raft.leader_id == "n2"
    elect(world, "n1")
    assert world.process("n2").raft.leader_id == "n1"
    assert connection.responses == [], "it is still on its way"
    response = connection.response()
    assert (response.code, response.problem, response.json["retryable"]) == (503, "not_leader", True)
    assert (response["Minicloud-Node"], response["Minicloud-Forwarded-By"]) == ("n2", "n1")
    assert servers.network.dialled == ["n2:9001"], "one hop"
    assert commands_for(world, "web") == []
    check(world)


def test_a_read_index_from_before_a_pause_does_not_count_for_later_reads():
    read_after_a_pause()


def test_a_deposed_leader_does_not_serve_an_unconfirmed_read():
    read_from_a_deposed_leader()
