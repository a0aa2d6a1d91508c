"""When nodes verify their data, what they remember of it, and how they replace damaged files."""

import errno

import pytest

from minicloud.node.housekeeping.verification import READ_PATIENCE_S
from tests.sim.stage import check, elect, leader_of, propose_directly, read, settle, world_of, write

SNAPSHOT = 0
NEWEST_SEGMENT = -1
"""Positions in ``Scrubber.files_in_use``."""


def used_world(voters=1, snapshot_entries=4, **settings):
    world = world_of(voters, snapshot_entries=snapshot_entries, **settings)
    elect(world)
    for _ in range(4):
        write(world)
    settle(world)
    world.run(0.05)
    return world


def results(process):
    return process.node.status().verifications


def verify(world):
    """Return the leader's result, once all nodes have theirs."""
    leader = leader_of(world)
    propose_directly(world, leader.node.new_marker())
    settle(world)
    world.until(lambda: not any(each.node.status().is_verifying for each in world.up), 2 * READ_PATIENCE_S)
    return results(leader)[-1]


def path_of(process, position):
    return process.storage.scrubber.files_in_use()[position].path


def fail(process, operation, path, number):
    def before_step(*step):
        if step == (operation, path):
            raise OSError(number, "failed")

    process.disk.files.before_step = before_step


def wait_for_repair(world):
    world.until(lambda: not any(each.node.status().damaged_files for each in world.up), 15, "the files are replaced")


def restart_all(world):
    for node_id in world.machines:
        world.kill(node_id)
    for node_id in world.machines:
        assert world.start(node_id) is not None
    return elect(world)


@pytest.mark.parametrize(("interval_ms", "count"), [(0, 0), (500, 2)])
def test_the_leader_logs_one_marker_in_each_interval(interval_ms, count):
    world = used_world(3, verify_interval_ms=interval_ms)
    first = verify(world)
    world.run(1.3)
    assert [results(each)[-1].index for each in world.up] == [first.index + count] * 3


def test_a_cluster_that_has_never_stored_anything_logs_no_marker():
    world = world_of(1, verify_interval_ms=100)
    leader = elect(world)
    world.run(0.5)
    assert not leader.node.has_stored


def test_a_restart_keeps_the_result_and_does_not_verify_an_old_entry_again():
    world = used_world(snapshot_entries=None)
    result = verify(world)
    leader = restart_all(world)
    world.run(0.2)
    assert results(leader) == [result]


def test_a_damaged_record_of_the_results_does_not_keep_a_node_from_starting():
    world = used_world()
    verify(world)
    leader_of(world).disk.rot("verifications.record", 40)
    restart_all(world)
    assert verify(world).hashes


@pytest.mark.parametrize("snapshot_entries", [1, 4, 5])
@pytest.mark.parametrize("position", [SNAPSHOT, NEWEST_SEGMENT])
def test_an_idle_node_replaces_a_damaged_file_even_if_its_snapshot_is_current(position, snapshot_entries):
    world = used_world(snapshot_entries=snapshot_entries)
    leader = leader_of(world)
    value = read(world)
    file = leader.storage.scrubber.files_in_use()[position]
    leader.disk.rot(file.path, 30)
    list(leader.storage.scrubber.check(file))
    assert leader.storage.scrubber.damaged_paths() == [file.path]
    world.run(0.1)
    wait_for_repair(world)
    restart_all(world)
    assert read(world) == value


def test_damage_on_all_nodes_loses_nothing_while_regular_snapshots_go_on():
    world = used_world(3, snapshot_entries=1, snapshot_trailing_entries=1000)
    for process in world.up:
        process.disk.rot(path_of(process, NEWEST_SEGMENT), 30)
    assert verify(world).damaged_files
    for _ in range(3):
        write(world)
    wait_for_repair(world)
    assert not verify(world).damaged_files
    restart_all(world)
    check(world)


def test_the_warning_stays_while_another_program_keeps_the_damaged_segment_open():
    world = used_world()
    leader = leader_of(world)
    path = path_of(leader, NEWEST_SEGMENT)
    leader.disk.rot(path, 30)
    scanner = leader.disk.files.open_read(path)
    verify(world)
    world.run(2.0)
    assert leader.node.status().damaged_files == [path]
    scanner.close()
    wait_for_repair(world)
    assert not leader.disk.files.exists(path)


def test_a_repair_is_retried_after_a_full_disk():
    world = used_world(snapshot_entries=5)
    leader = leader_of(world)
    path = path_of(leader, SNAPSHOT)
    leader.disk.rot(path, 30)
    leader.disk.files.capacity = leader.disk.files.used_bytes
    verify(world)
    world.run(2.0)
    assert leader.node.status().damaged_files == [path]
    leader.disk.heal()
    wait_for_repair(world)
    restart_all(world)


@pytest.mark.parametrize(("number", "for_s", "is_read"), [(errno.EACCES, 4.0, True), (errno.EMFILE, 60.0, False)])
def test_a_brief_lock_or_a_lack_of_descriptors_is_no_damage(number, for_s, is_read):
    world = used_world(snapshot_entries=None)
    leader = leader_of(world)
    path = path_of(leader, NEWEST_SEGMENT)
    fail(leader, "open_read", path, number)
    world.clock.call_in(for_s, setattr, leader.disk.files, "before_step", None)
    result = verify(world)
    assert result.damaged_files == []
    assert result.unread_files == ([] if is_read else [path])


@pytest.mark.parametrize("name", ["hard_state", "identity.json", "extent.record"])
def test_a_small_file_with_a_flipped_bit_is_repaired(name):
    world = used_world(snapshot_entries=None)
    disk = leader_of(world).disk
    content = disk.files.content(name)
    disk.rot(name, 40)
    assert verify(world).damaged_files == [name]
    wait_for_repair(world)
    assert disk.files.content(name) == content


def test_a_small_file_that_cannot_be_replaced_stays_in_the_status():
    world = used_world(snapshot_entries=None)
    leader = leader_of(world)
    leader.disk.rot("hard_state", 40)
    scanner = leader.disk.files.open_read("hard_state")
    verify(world)
    world.run(2.0)
    assert leader.node.status().damaged_files == ["hard_state"]
    scanner.close()
    wait_for_repair(world)
    restart_all(world)


def test_a_verification_tries_to_write_to_the_folder():
    world = used_world()
    leader = leader_of(world)
    fail(leader, "create", "snapshots/probe.tmp", errno.EACCES)
    verify(world)
    world.until(lambda: leader.node.status().problem_code == "folder_unreachable", 1.0)


@pytest.mark.parametrize("number", [errno.EIO, errno.EACCES], ids=["POSIX", "Windows"])
def test_a_bad_sector_is_damage_and_does_not_stop_the_node(number):
    world = used_world(snapshot_entries=None)
    leader = leader_of(world)
    path = path_of(leader, NEWEST_SEGMENT)
    leader.disk.damaged_paths.add(path)
    fail(leader, "read", path, number)
    assert verify(world).damaged_files == [path]
    wait_for_repair(world)
    write(world)
