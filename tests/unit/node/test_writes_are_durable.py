"""A node confirms only what its disk has, and a node that cannot be trusted confirms nothing."""

import errno

import pytest

from minicloud.kv.commands import Put
from minicloud.node.conditions import NodeCondition
from minicloud.node.errors import Suspended, UpgradeNeeded
from minicloud.raft.messages import AppendEntries, AppendReply
from minicloud.storage.errors import StorageError
from tests.sim.clients import read_barrier
from tests.sim.formats import NEW_COMMAND, world_in_upgrade
from tests.sim.stage import (
    ELECTION_S,
    Traffic,
    ask,
    elect,
    leads,
    propose_directly,
    some_follower,
    world_of,
)


def put(process):
    return ask(process, lambda: process.node.propose(Put("k", b""), 10.0))


def fail_on_disk(process, operation, code):
    def before_step(attempted, _path):
        if attempted == operation:
            raise OSError(code, "the disk has failed")

    process.disk.files.before_step = before_step


def test_a_follower_that_cannot_sync_confirms_no_entry_and_stops():
    world = world_of()
    elect(world)
    follower = world.process(some_follower(world))
    traffic = Traffic(world)
    fail_on_disk(follower, "sync", errno.EIO)
    propose_directly(world, Put("k", b""))
    world.run(0.02)
    assert traffic.messages(AppendReply, source=follower.node_id) == []
    assert isinstance(follower.failure, StorageError)


def test_an_entry_that_met_a_full_disk_is_saved_when_there_is_space_again():
    world = world_of(voters=1)
    leader = elect(world)
    fail_on_disk(leader, "write", errno.ENOSPC)
    response = put(leader)
    world.until(lambda: leader.runner.control.conditions.is_halted, ELECTION_S)
    assert not response.is_there
    leader.disk.files.before_step = None
    world.until(lambda: response.is_there, ELECTION_S)
    world.restart(leader.node_id)
    assert elect(world).node.store.get("k").revision == response.result.revision


def test_a_leader_on_the_losing_side_of_a_split_brain_serves_neither_waiting_nor_new_requests():
    world = world_of(voters=1)
    leader = elect(world)
    responses = [put(leader), ask(leader, lambda: read_barrier(leader.node, 10.0))]
    leader.runner.control.suspend(NodeCondition.TWO_CLUSTERS, "There are two clusters.")
    responses.append(put(leader))
    assert [type(each.error) for each in responses] == [Suspended] * 3


def test_a_leader_whose_files_are_deleted_acknowledges_no_write_after_a_second():
    world = world_of(voters=1)
    leader = elect(world)
    leader.disk.files.lose("log")
    world.run(1.0)
    assert isinstance(put(leader).error, Suspended)
    assert not leads(leader)


def test_a_clone_takes_no_part_in_consensus():
    world = world_of()
    leader = elect(world)
    clone = world.process(some_follower(world))
    traffic = Traffic(world)
    entries = traffic.hold(AppendEntries, target=clone.node_id).held
    propose_directly(world, Put("k", b""))
    traffic.deliver(entries[0])
    traffic.sent.clear()
    operations = []
    clone.disk.files.before_step = lambda operation, _path: operations.append(operation)
    clone.runner.control.suspend(NodeCondition.COPY, "This folder is a copy.")
    world.run(0.02)
    assert "sync" not in operations
    assert traffic.messages(source=clone.node_id) == []
    assert clone.linked(leader.node_id) is None


def test_a_node_does_not_start_with_an_outdated_vote():
    world = world_of()
    elect(world)
    node_id = some_follower(world)
    machine = world.machines[node_id]
    outdated = machine.disk.files.content("hard_state")
    elect(world, node_id)
    world.kill(node_id)
    machine.disk.files.put("hard_state", outdated)
    assert world.start(node_id) is None
    assert "but the log has term" in machine.refusal


def test_a_leader_logs_no_command_that_would_stop_an_older_member(monkeypatch):
    world = world_in_upgrade(monkeypatch, "n3")
    elect(world, "n1")
    with pytest.raises(UpgradeNeeded):
        propose_directly(world, NEW_COMMAND)
