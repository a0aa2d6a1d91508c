"""What a node knows of its keys when it restarts while all other nodes are down."""

import pytest

from minicloud.kv.commands import Put
from tests.sim.stage import ELECTION_S, check, elect, isolate, rejoin, settle, world_of, write


def cluster():
    world = world_of(snapshot_entries=None)
    elect(world, "n1")
    write(world, "stored")
    settle(world)
    world.run(0.3)
    return world


def stop(world, node_id):
    process = world.process(node_id)
    process.runner.stop()
    process.storage.close()
    world.kill(node_id)


@pytest.mark.parametrize("node_id", ["n1", "n2"])
def test_after_a_clean_stop_it_has_all_that_it_had_applied(node_id):
    world = cluster()
    for each in world.machines:
        stop(world, each)
    for _ in range(2):
        node = world.start(node_id).node
        assert node.store.get("stored") is not None
        assert not node.may_lack_applied
        stop(world, node_id)
    check(world)


def test_it_applies_no_entry_that_was_not_committed():
    world = cluster()
    isolate(world, "n1")
    world.process("n1").node.submit(Put("uncommitted", b""), 1.0, lambda _outcome: None)
    world.run(0.05)
    stop(world, "n1")
    node = world.start("n1").node
    assert node._driver.raft.log.last_index > node.store.applied_index
    assert (node.store.get("uncommitted"), node.may_lack_applied) == (None, False)
    rejoin(world, "n1")
    check(world)


def test_after_a_crash_it_knows_that_it_may_lack_keys_until_there_is_a_leader():
    world = cluster()
    for each in world.machines:
        world.kill(each)
    assert world.start("n2").node.may_lack_applied
    stop(world, "n2")
    node = world.start("n2").node
    world.run(2.0)
    assert node.may_lack_applied, "a clean stop adds no knowledge"
    world.start("n3")
    world.until(lambda: not node.may_lack_applied, ELECTION_S)
    assert node.store.get("stored") is not None
