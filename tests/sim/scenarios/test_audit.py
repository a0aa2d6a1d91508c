"""What ``changes.jsonl`` has after a crash, a snapshot, or a change of the folders."""

import pytest

from minicloud.kv.commands import Put
from tests.sim import audit
from tests.sim.stage import elect, propose_directly, world_of
from tests.support.audit_files import lines_in
from tests.support.memory_files import MemoryFiles


@pytest.fixture(autouse=True)
def writable_folders(monkeypatch):
    monkeypatch.setattr(audit, "READ_ONLY_SHARE", 0)


def start(voters, **settings):
    world = world_of(voters, all_operations=True, **settings)
    elect(world)
    return world


def write(world, keys):
    for key in keys:
        propose_directly(world, Put(key, b"1"))
        world.run(0.02)


def settled_lines(world, node_id="n1"):
    elect(world)
    world.run(2)
    return lines_in(world.machines[node_id].disk.audit_files)


def keys_in(lines):
    return [line["key"] for line in lines if "key" in line]


def gaps_in(lines):
    return [(line["from"], line["to"]) for line in lines if line["action"] == "gap"]


def test_a_power_loss_behind_a_snapshot_loses_no_line():
    world = start(1, snapshot_entries=4, snapshot_trailing_entries=0)
    write(world, "abcdefghij")
    assert world.process("n1").raft.snapshot is not None
    world.cut_power("n1")
    world.start("n1")
    lines = settled_lines(world)
    assert (set(keys_in(lines)), gaps_in(lines)) == (set("abcdefghij"), [])


def test_a_restart_repeats_no_synced_line():
    world = start(1, snapshot_entries=4)
    write(world, "abcdef")
    before = settled_lines(world)
    world.restart("n1")
    assert settled_lines(world) == before


def test_a_log_that_is_switched_on_later_begins_with_a_gap_for_the_snapshot():
    world = start(1, snapshot_entries=4)
    write(world, "abcdefg")
    index = world.process("n1").raft.snapshot.index
    world.kill("n1")
    world.machines["n1"].disk.audit_files = MemoryFiles()
    world.start("n1")
    gap, *others = settled_lines(world)
    assert gaps_in([gap]) == [(1, index)]
    assert [line["revision"] for line in others] == list(range(index + 1, 10))


def test_a_received_snapshot_is_a_gap_for_just_the_missed_revisions():
    world = start(3, snapshot_entries=4, snapshot_trailing_entries=0)
    write(world, "ab")
    follower = next(each.node_id for each in world.up if each is not world.leader)
    last = settled_lines(world, follower)[-1]["revision"]
    world.kill(follower)
    write(world, "cdefghijkl")
    index = world.leader.raft.snapshot.index
    world.start(follower)
    assert gaps_in(settled_lines(world, follower)) == [(last + 1, index)]


def test_a_snapshot_does_not_wait_for_a_folder_that_cannot_be_written(monkeypatch):
    monkeypatch.setattr(audit, "READ_ONLY_SHARE", 1)
    world = start(1, snapshot_entries=4)
    write(world, "abcdefg")
    index = world.process("n1").raft.snapshot.index
    world.kill("n1")
    monkeypatch.setattr(audit, "READ_ONLY_SHARE", 0)
    world.start("n1")
    assert gaps_in(settled_lines(world)) == [(1, index)]


def test_revisions_that_a_put_back_folder_uses_again_get_new_lines():
    world = start(1, snapshot_entries=None)
    write(world, "a")
    world.kill("n1")
    copy = world.machines["n1"].disk.files.clone()
    world.start("n1")
    elect(world)
    write(world, "bc")
    settled_lines(world)
    world.kill("n1")

    second = start(1, snapshot_entries=None)  # The invariants of a world know only one history.
    write(second, "a")
    second.kill("n1")
    second.machines["n1"].disk.restored(copy)
    second.machines["n1"].disk.audit_files = world.machines["n1"].disk.audit_files
    second.start("n1")
    elect(second)
    write(second, "xy")
    assert keys_in(settled_lines(second))[-2:] == ["x", "y"]
