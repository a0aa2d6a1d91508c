"""A node keeps room on its disk for the next snapshot and for deletes, and gives space back."""

import pytest
from attrs import evolve

from minicloud.kv.commands import Acquire, Delete, DeletePrefix, IdempotentRequest, Put, SetRule
from minicloud.node.errors import DiskBusy, DiskShort, NodeError, StoreFull
from minicloud.node.settings import DISK_SHARE, MemoryBudget
from minicloud.node.snapshots import clean_ups
from tests.sim.stage import ask, check, elect, isolate, leader_of, settle, world_of

DISK = 400_000
VALUE = b"v" * 4000
NO_LIMIT = 10**9


@pytest.fixture(autouse=True)
def little_preallocation(monkeypatch):
    monkeypatch.setattr("minicloud.storage.wal.log.AHEAD_BYTES", 1000)


def small_disks(voters=1, limit=None, disk_bytes=DISK, segment=2**24):
    limits = tuple((f"n{number + 1}", limit) for number in range(voters) if limit)
    world = world_of(voters, disk_bytes=disk_bytes, store_limits=limits, snapshot_entries=None, segment_bytes=segment)
    for process in world.up:
        process.disk.files.capacity = DISK
    elect(world, "n1")
    return world


def run(world, command):
    """Return the outcome or the error. Like a client, try again after a 503."""
    for _ in range(100):
        leader = leader_of(world)
        response = ask(leader, lambda leader=leader: leader.node.propose(command, 5.0))
        world.until(lambda response=response: response.is_there, 6.0)
        if not isinstance(response.error, DiskBusy):
            break
        world.run(0.1)
    return response.error or response.result


def fill(world, keys=100):
    """Write new keys, and return the first error."""
    outcomes = (run(world, Put(f"blobs/{number}", VALUE)) for number in range(keys))
    return next((outcome for outcome in outcomes if isinstance(outcome, NodeError)), None)


def used_bytes(process):
    return DISK - process.disk.files.free_bytes()


def test_the_automatic_limit_respects_the_smaller_of_memory_and_disk():
    memory = MemoryBudget(2**30)
    assert MemoryBudget(2**30, disk_bytes=2**40).max_store_bytes == memory.max_store_bytes
    assert MemoryBudget(2**30, disk_bytes=2**27).max_store_bytes == 2**27 * DISK_SHARE
    assert MemoryBudget(2**30, 2**26, disk_bytes=2**27).max_store_bytes == 2**26


@pytest.mark.thorough
@pytest.mark.parametrize("voters", [1, 3])
def test_a_full_store_can_be_overwritten_for_ever(voters):
    world = small_disks(voters)
    assert isinstance(fill(world), StoreFull)
    for _ in range(2 * DISK // len(VALUE)):
        assert not isinstance(run(world, Put("blobs/0", VALUE)), NodeError)
    settle(world)
    check(world)


def test_with_too_high_a_limit_writes_end_early_and_deletes_and_locks_go_on():
    world = small_disks(limit=NO_LIMIT)
    first = run(world, IdempotentRequest("id", b"", Put("k", VALUE)))
    assert isinstance(fill(world), DiskShort)
    assert run(world, IdempotentRequest("id", b"", Put("k", VALUE))) == first
    for command in (Acquire("lock", b"", 60_000, "ticket"), Delete("blobs/0"), DeletePrefix("blobs/")):
        assert not isinstance(run(world, command), NodeError)
    world.run(1.5)
    assert fill(world, keys=20) is None


def test_a_store_without_room_for_its_snapshot_opens_and_can_be_emptied(monkeypatch):
    monkeypatch.setattr(clean_ups, "MIN_SHRINKAGE_BYTES", 10_000)
    world = small_disks(disk_bytes=0)
    assert fill(world, keys=60) is None
    world.settings = evolve(world.settings, disk_bytes=DISK)
    world.restart("n1")
    elect(world).disk.files.capacity = DISK
    assert isinstance(run(world, Put("blobs/0", VALUE)), DiskShort)
    assert run(world, DeletePrefix("blobs/")).deleted == 60
    world.run(clean_ups.SETTLE_S + 0.5)
    assert fill(world, keys=5) is None


@pytest.mark.thorough
def test_a_follower_frees_its_log_although_it_applies_entries_later_than_it_writes_them():
    world = small_disks(3)
    world.process("n1").disk.files.capacity = 100 * DISK
    for number in range(2 * DISK // len(VALUE)):
        assert not isinstance(run(world, Put(f"blobs/{number % 10}", VALUE)), NodeError), number
        world.run(0.05)


def shrink_disk(world, node_id):
    process = world.process(node_id)
    process.disk.files.capacity = used_bytes(process) + 100_000


@pytest.mark.thorough(but_first=1)
@pytest.mark.parametrize("other", ["short", "down"])
def test_writes_end_before_the_followers_that_a_majority_needs_are_full(other):
    world = small_disks(3, limit=NO_LIMIT)
    world.process("n1").disk.files.capacity = 100 * DISK
    shrink_disk(world, "n2")
    if other == "short":
        shrink_disk(world, "n3")
    else:
        isolate(world, "n3")
    world.run(1.5)
    error = fill(world)
    assert isinstance(error, DiskShort) and "node n1" not in error.detail
    for command in (Acquire("lock", b"", 60_000, "ticket"), SetRule("blobs/", 0, 0), DeletePrefix("blobs/")):
        assert not isinstance(run(world, command), NodeError)
    world.run(2.5)
    assert fill(world, keys=2) is None
    assert leader_of(world).node_id == "n1"


def test_the_disks_of_a_minority_stop_no_writes():
    world = small_disks(3, limit=NO_LIMIT)
    shrink_disk(world, "n2")
    world.run(1.5)
    assert fill(world, keys=20) is None


def test_the_leader_is_told_of_a_disk():
    world = world_of(disk_bytes=DISK)
    world.process("n2").disk.files.capacity = DISK
    leader = elect(world, "n1")
    world.run(1.1)
    assert leader.disk_report_of("n2") is not None


@pytest.mark.thorough
def test_space_comes_back_on_quiet_nodes_after_a_mass_delete(monkeypatch):
    monkeypatch.setattr(clean_ups, "MIN_SHRINKAGE_BYTES", 10_000)
    world = small_disks(3, disk_bytes=0)
    run(world, SetRule("blobs/", 0, 0))  # or the history would keep the values
    assert fill(world, keys=20) is None
    run(world, Put("kept", b"1"))
    run(world, DeletePrefix("blobs/"))
    assert all(used_bytes(process) > 20 * len(VALUE) for process in world.up)
    world.run(clean_ups.SETTLE_S + 0.5)
    assert all(used_bytes(process) < len(VALUE) for process in world.up)
    world.restart("n1")
    check(world)
    assert world.process("n1").node.store.get("kept").value == b"1"
