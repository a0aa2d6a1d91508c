"""Data folders that are deleted or replaced while their nodes run."""

import pytest

from minicloud.kv.commands import Put
from minicloud.node.errors import Suspended
from minicloud.node.node import FOLDER_CHECK_S
from tests.sim.stage import ELECTION_S, check, elect, leader_of, read, result, settle, world_of, write
from tests.support.memory_files import MemoryFiles


def cluster(nodes=3):
    world = world_of(nodes, has_join_url=True, snapshot_entries=5, segment_bytes=500)
    elect(world, "n1")
    for _ in range(8):
        write(world)
    settle(world)
    world.run(1.0)
    return world


def path_in(files, folder, position):
    return f"{folder}/{files.list(folder)[position]}"


LOSSES = {
    "emptied": lambda files: files.replace_all(MemoryFiles()),
    "replaced by a copy": lambda files: files.replace_all(files.clone()),
    "identity": lambda files: files.lose("identity.json"),
    "vote": lambda files: files.lose("hard_state"),
    "log": lambda files: files.lose("log"),
    "newest segment": lambda files: files.lose(path_in(files, "log", -1)),
    "oldest segment": lambda files: files.lose(path_in(files, "log", 0)),
    "segment emptied": lambda files: files.put(path_in(files, "log", 0), b""),
    "snapshot": lambda files: files.lose(path_in(files, "snapshots", -1)),
}


def code(process):
    return process.node.status().problem_code


@pytest.mark.parametrize("loss", LOSSES)
def test_a_leader_that_loses_files_gives_way_and_keeps_its_keys(loss):
    world = cluster()
    process = leader_of(world)
    keys = len(process.node.store)
    LOSSES[loss](process.disk.files)
    world.until(lambda: code(process) == "data_lost", FOLDER_CHECK_S + 0.1)
    with pytest.raises(Suspended, match="backup --stale"):
        result(world, process.node.propose(Put("k", b"v"), 1.0))
    world.until(lambda: world.leader not in (None, process), ELECTION_S)
    write(world)
    assert process.is_up
    assert len(process.node.store) == keys > 0
    assert all(each.linked("n1") is None for each in world.up)


def test_a_restart_rebuilds_the_node():
    world = cluster()
    process = world.process("n3")
    process.disk.files.lose("identity.json")
    world.until(lambda: code(process), 1.0)
    newest = write(world)
    world.restart("n3")
    world.until(lambda: len(world.up) == 3 and world.process("n3").node.status().caught_up, ELECTION_S)
    assert read(world, via="n3") == newest.number
    check(world)


def test_a_write_that_fails_before_the_check_does_not_end_the_process():
    """If all folders are deleted, the first node to notice causes an election. The others' memory is as precious as its own."""
    world = cluster()
    for process in world.up:
        process.node._folder_due_s = float("inf") if process.node_id != "n1" else 0.0
        process.disk.files.lose("identity.json")
        process.disk.files.before_step = gone
    world.run(ELECTION_S)
    assert len(world.up) == 3
    assert "data_lost" in (code(world.process("n2")), code(world.process("n3")))


def gone(operation, path):
    if operation == "create":
        raise FileNotFoundError(path)


def test_files_that_no_restart_needs_may_go():
    world = cluster()
    for name in ("lock", "extent.record", "joining.record"):
        world.process("n1").disk.files.lose(name)
    world.run(2 * FOLDER_CHECK_S)
    assert [code(process) for process in world.up] == [None] * 3
