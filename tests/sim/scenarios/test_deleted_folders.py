"""Data folders that are deleted, replaced or out of reach while their nodes run."""

import errno

import pytest

from minicloud.kv.commands import Put
from minicloud.node.errors import Suspended
from minicloud.node.upkeep import FOLDER_CHECK_S
from minicloud.raft.messages import AppendReply, HeartbeatReply, VoteReply
from minicloud.storage.hard_state import HARD_STATE_FILE
from minicloud.storage.wal.segment import segment_path
from tests.sim.stage import (
    ELECTION_S,
    Traffic,
    check,
    elect,
    fall_behind,
    leader_of,
    read,
    result,
    settle,
    world_of,
    write,
)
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
    "foreign segment": lambda files: files.put(segment_path(1000), b"newer"),
    "foreign snapshot": lambda files: files.put(f"snapshots/{'1' * 20}-{'0' * 20}.snapshot", b"newer"),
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
    with pytest.raises(Suspended, match="backup --stale FILE"):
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
        process.runner._upkeep._folder_due_s = float("inf") if process.node_id != "n1" else 0.0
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
    disk = world.process("n1").disk
    for name in ("lock", "extent.record", "joining.record"):
        disk.damaged_paths.add(name)
        disk.files.lose(name)
    world.run(2 * FOLDER_CHECK_S)
    assert [code(process) for process in world.up] == [None] * 3
    assert disk.files.has("extent.record") and disk.files.has("joining.record")


# Folders that cannot be entered for a while


def block(world, *node_ids):
    for node_id in node_ids:
        world.process(node_id).disk.files.is_blocked = True


def unblock(world):
    for process in world.up:
        process.disk.files.is_blocked = False


@pytest.mark.parametrize("nodes", [1, 3])
def test_nodes_that_cannot_see_their_files_pause_and_go_on_by_themselves(nodes):
    world = cluster(nodes)
    newest = write(world)
    world.run(0.1)
    block(world, *world.machines)
    world.run(3.0)
    assert [code(process) for process in world.up] == ["folder_unreachable"] * nodes
    with pytest.raises(Suspended, match="cannot reach its data directory"):
        result(world, world.up[0].node.propose(Put("k", b"v"), 1.0))
    unblock(world)
    world.until(lambda: not any(map(code, world.up)), 1.1)
    elect(world)
    assert read(world) == newest.number
    assert [machine.started for machine in world.machines.values()] == [1] * nodes
    check(world)


def test_a_node_whose_folder_is_read_only_pauses_until_it_can_write_again():
    world = cluster()
    process = world.process("n3")
    process.disk.files.is_read_only = True
    world.until(lambda: code(process) == "folder_unreachable", FOLDER_CHECK_S + 0.1)
    newest = write(world)
    world.run(3.0)
    assert "cannot write to" in process.node.status().problem
    process.disk.files.is_read_only = False
    world.until(lambda: not code(process), 1.1)
    settle(world)
    assert read(world, via="n3") == newest.number
    check(world)


def test_a_paused_node_confirms_nothing_and_its_lead_goes_to_another():
    world = cluster()
    block(world, "n1")
    world.until(lambda: code(world.process("n1")), FOLDER_CHECK_S + 0.1)
    traffic = Traffic(world)
    world.until(lambda: world.leader not in (None, world.process("n1")), 0.1, "without an election timeout")
    write(world)
    world.run(3.0)
    assert traffic.messages(AppendReply, HeartbeatReply, VoteReply, source="n1") == []
    unblock(world)
    settle(world)
    check(world)


def test_a_vote_that_cannot_be_saved_pauses_the_node_before_its_next_check():
    world = cluster()
    voter = world.process("n3")
    voter.runner._upkeep._folder_due_s = float("inf")
    block(world, "n3")
    traffic = Traffic(world)
    traffic.only_candidate("n2")
    world.kill("n1")
    world.run(3.0)
    assert voter.is_up and code(voter) == "folder_unreachable"
    assert traffic.messages(VoteReply, source="n3") == [] and world.leader is None
    unblock(world)
    check(world)


@pytest.mark.parametrize("loss", ["replaced by a copy", "vote"])
def test_files_that_go_during_a_pause_are_a_loss(loss):
    world = cluster()
    process = world.process("n3")
    block(world, "n3")
    world.until(lambda: code(process), 1.0)
    traffic = Traffic(world)
    write(world)
    LOSSES[loss](process.disk.files)
    unblock(world)
    world.run(3.0)
    assert code(process) == "data_lost"
    assert traffic.messages(source="n3") == []


@pytest.mark.parametrize("is_checked_first", [True, False])
def test_a_node_that_pauses_before_it_installs_a_snapshot_catches_up(is_checked_first, monkeypatch):
    def snapshot_is_complete():
        block(world, "n3")
        driver.wake()
        if is_checked_first:
            driver.disk_trouble.check_folder()

    world = cluster()
    process = world.process("n3")
    driver = process.node._driver
    monkeypatch.setattr(driver.receiver, "_wake", snapshot_is_complete)
    fall_behind(world, Traffic(world), "n3")
    world.run(2.0)
    assert code(process) == "folder_unreachable"
    unblock(world)
    settle(world)
    assert process.is_up
    check(world)


def test_nodes_whose_vote_is_held_by_another_program_wait_and_elect_a_leader_afterwards():
    def refuse(operation, path):
        if (operation, path) == ("rename", HARD_STATE_FILE):
            raise PermissionError(errno.EACCES, "Access is denied")

    world = cluster()
    newest = write(world)
    settle(world)
    followers = [world.process(node_id) for node_id in ("n2", "n3")]
    for process in followers:
        process.disk.files.before_step = refuse
    world.kill("n1")
    world.run(3 * ELECTION_S)
    assert world.up == followers
    assert "folder_unreachable" in map(code, followers)
    assert not any(process.node.status().is_leader for process in followers)
    for process in followers:
        process.disk.files.before_step = None
    world.until(lambda: not any(map(code, world.up)), 1.1)
    elect(world)
    assert read(world) == newest.number
    check(world)
