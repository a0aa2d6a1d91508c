"""Another program empties, cuts or overwrites a file of a running node."""

import errno

import pytest

from minicloud.node.upkeep import FOLDER_CHECK_S
from minicloud.storage.snapshots import snapshot_path
from tests.sim.scenarios.damage import wait_until_rejoined
from tests.sim.stage import check, elect, read, settle, world_of, write
from tests.support.memory_files import _MemoryAppendFile

NOTICE_S = 1.0


def cluster(nodes=1, **settings):
    world = world_of(nodes, has_join_url=True, **settings)
    elect(world, "n1")
    for _ in range(8):
        write(world)
    settle(world)
    world.run(1.0)
    return world


def newest_segment(process):
    return "log/" + process.disk.files.list("log")[-1]


def trouble(process):
    status = process.node.status()
    return status.problem_code or status.damaged_files


def assert_starts_again(world, node_id, newest):
    world.run(NOTICE_S)
    process = world.process(node_id)
    assert not trouble(process)
    instance_id = process.instance_id
    world.cut_power(node_id)
    assert world.start(node_id) is not None, world.machines[node_id].refusal
    elect(world)
    assert world.process(node_id).instance_id == instance_id
    assert read(world, via=node_id) == newest.number
    check(world)


@pytest.mark.parametrize(("nodes", "node_id"), [(1, "n1"), (3, "n1"), (3, "n2")])
@pytest.mark.parametrize("kept_bytes", [0, 200])
def test_a_segment_that_is_cut_before_a_write_is_repaired(nodes, node_id, kept_bytes):
    world = cluster(nodes)
    process = world.process(node_id)
    path = newest_segment(process)
    process.disk.overwrite(path, process.disk.files.content(path)[:kept_bytes])
    write(world)
    assert_starts_again(world, node_id, write(world))


@pytest.mark.parametrize("is_written_to", [False, True])
def test_a_segment_that_is_overwritten_with_an_older_copy_is_repaired(is_written_to):
    world = cluster()
    process = world.process("n1")
    path = newest_segment(process)
    older = process.disk.files.content(path)
    newest = write(world)
    process.disk.overwrite(path, older)
    assert_starts_again(world, "n1", write(world) if is_written_to else newest)


@pytest.mark.parametrize("kept", [slice(0), slice(-1)], ids=["emptied", "without its last byte"])
def test_a_snapshot_that_is_cut_is_repaired(kept):
    world = cluster(snapshot_entries=5, segment_bytes=500)
    newest = write(world)
    world.run(1.0)
    process = world.process("n1")
    path = snapshot_path(process.storage.snapshot)
    process.disk.overwrite(path, process.disk.files.content(path)[kept])
    assert_starts_again(world, "n1", newest)


def test_a_node_that_cannot_repair_its_log_says_so():
    def refuse(operation, path):
        if operation == "create":
            raise OSError(errno.ENOSPC, "No space left on device")

    world = cluster()
    process = world.process("n1")
    path = newest_segment(process)
    process.disk.overwrite(path, b"")
    process.disk.files.before_step = refuse
    write(world)
    world.run(3 * NOTICE_S)
    assert process.node.status().damaged_files == [path]


def test_an_idle_node_with_an_emptied_log_has_lost_its_data_and_writes_nothing_more():
    world = cluster()
    process = world.process("n1")
    process.disk.overwrite(newest_segment(process), b"")
    world.run(NOTICE_S)
    assert trouble(process) == "data_lost"
    before = process.disk.files.fingerprint()
    world.run(3.0)
    assert process.disk.files.fingerprint() == before
    assert process.disk.files.content(newest_segment(process)) == b""


@pytest.mark.parametrize("kept_bytes", [0, 20])
@pytest.mark.parametrize("name", ["hard_state", "identity.json", "extent.record", "joining.record"])
def test_a_small_file_that_is_cut_is_repaired(name, kept_bytes):
    world = cluster()
    newest = write(world)
    disk = world.process("n1").disk
    content = disk.files.content(name)
    disk.overwrite(name, content[:kept_bytes])
    world.run(NOTICE_S)
    assert disk.files.content(name) == content
    assert_starts_again(world, "n1", newest)


def test_an_earlier_segment_that_is_overwritten_with_an_older_copy_is_repaired():
    world = cluster()
    path = newest_segment(world.process("n1"))
    older = world.process("n1").disk.files.content(path)
    write(world)
    write(world)
    world.restart("n1")
    process = elect(world)
    newest = write(world)
    process.disk.overwrite(path, older)
    world.run(NOTICE_S)
    assert_starts_again(world, "n1", newest)


def test_an_earlier_segment_that_is_only_touched_stays():
    world = cluster(segment_bytes=500, snapshot_entries=None)
    process = world.process("n1")
    files = process.disk.files
    names = files.list("log")
    files.overwrite(f"log/{names[0]}", files.content(f"log/{names[0]}"))
    world.run(2 * NOTICE_S)
    assert not trouble(process)
    assert files.list("log") == names


@pytest.mark.parametrize("nodes", [1, 3])
def test_after_data_lost_only_a_node_with_peers_serves_again(nodes):
    world = cluster(nodes)
    process = world.process("n1")
    path = newest_segment(process)
    older = process.disk.files.content(path)
    newest = write(world)
    settle(world)
    process.disk.has_hidden_damage = True
    process.disk.files.put(path, older)
    world.until(lambda: trouble(process) == "data_lost", NOTICE_S)
    assert world.restart("n1") is None
    assert "its records end here" in world.machines["n1"].refusal
    if nodes > 1:
        wait_until_rejoined(world, process)
        assert read(world, via="n1") == newest.number


def test_no_repair_begins_in_a_folder_that_has_also_lost_a_file():
    """Somebody may be copying a backup into the folder."""
    world = cluster()
    process = world.process("n1")
    process.runner._upkeep._folder_due_s = float("inf")
    files = process.disk.files
    process.disk.overwrite(newest_segment(process), b"")
    process.disk.has_hidden_damage = True
    files.lose("hard_state")
    names = files.list("log"), files.list("snapshots")
    write(world)
    world.run(NOTICE_S)
    assert trouble(process) == "data_lost"
    assert (files.list("log"), files.list("snapshots")) == names


def test_a_failed_read_is_no_damage(monkeypatch):
    def fail(file, offset):
        attempts.append(offset)
        raise OSError(errno.EIO, "Input/output error")

    attempts = []
    world = cluster()
    process = world.process("n1")
    path = newest_segment(process)
    monkeypatch.setattr(_MemoryAppendFile, "byte_at", fail)
    write(world)
    world.run(2 * FOLDER_CHECK_S)
    assert attempts
    assert not trouble(process)
    assert newest_segment(process) == path
