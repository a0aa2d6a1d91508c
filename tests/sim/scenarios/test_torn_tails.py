"""A power loss leaves an incomplete record at the end of the log."""

from __future__ import annotations

from bisect import bisect_right

import pytest
from attrs import evolve, frozen
from twisted.logger import globalLogPublisher

from minicloud.storage.encryption import NO_KEYS
from minicloud.storage.errors import StorageError
from minicloud.storage.storage import Storage
from minicloud.storage.wal.segment import read_header, read_newest_segment
from tests.sim.stage import (
    ELECTION_S,
    check,
    elect,
    leader_of,
    settle,
    some_follower,
    world_of,
    write,
)
from tests.sim.world import World
from tests.support.memory_files import MemoryFiles

EVERY_NTH_BYTE = 7
"""Sizes of the torn tail to try with whole nodes. Another test tries every size, but only opens the storage."""


@frozen
class Tail:
    """The newest segment of a follower that crashed after writing some entries and before syncing them."""

    path: str
    content: bytes
    proven: int
    """Size of the part that was synced: the header, and records copied from the previous segment at an earlier start."""
    ends: list[int]
    """The end of each later record."""
    promised: int
    """The last acknowledged entry. It comes before these records."""

    def whole_records(self, size: int) -> int:
        """Return how many of these records are complete in a file of that size."""
        return bisect_right(self.ends, size)


@pytest.fixture
def notes():
    """The notes about recovered logs that nodes write at their start."""
    found: list[str] = []

    def look_at(event):
        if event.get("log_format") == "{note}":
            found.append(event["note"])

    globalLogPublisher.addObserver(look_at)
    yield found
    globalLogPublisher.removeObserver(look_at)


def crash_before_sync(world: World, node_id: str, entries: int = 4) -> Tail:
    """Let a follower write some entries at once, and crash when it syncs them."""
    world.run(0.1)  # now both links are up, and the leader no longer probes, so it sends all entries without waiting
    process = world.process(node_id)
    leader = leader_of(world).raft
    files, promised = process.disk.files, process.raft.log.last_index
    leader.settings = evolve(leader.settings, max_append_bytes=1)  # so that each entry has its own record
    process.stop_acting()
    for _ in range(entries):
        write(world)

    def before_step(operation: str, path: str) -> None:
        if operation == "sync" and path.startswith("log/"):
            process.disk.crash_after(0)
        process.disk._before_step(operation, path)

    files.before_step = before_step
    process.act_again()
    world.until(lambda: not process.is_up, ELECTION_S, "it crashes")
    files = world.machines[node_id].disk.files
    number = max(int(name[:16]) for name in files.list("log"))
    content = read_newest_segment(files, number, *read_header(files, number))
    path = f"log/{number:016d}.log"
    ends = [offset for offset in [*content.offsets, content.end] if offset > content.proven]
    assert len(ends) == entries
    return Tail(path, files.content(path), content.proven, ends, promised)


def opened(world: World, node_id: str, files: MemoryFiles) -> Storage | StorageError:
    """Open a data folder as a starting node does. Return the storage or the error."""
    try:
        return Storage.open(files, node_id=node_id, new_instance_id=world.new_id, keys=NO_KEYS)
    except StorageError as error:
        return error


@pytest.mark.parametrize("is_carried", [False, True])
def test_a_torn_tail_of_any_length_is_removed(is_carried):
    """After a power loss, only the first bytes of the newest segment are left. Complete records are kept. An incomplete one is
    removed, with a note. If a synced part is missing, the storage is damaged."""
    world, node_id = with_segments(is_carried)
    tail = crash_before_sync(world, node_id)
    files = world.machines[node_id].disk.files
    for size in range(len(tail.content) + 1):
        torn = files.clone()
        torn.put(tail.path, tail.content[:size])
        found = opened(world, node_id, torn)
        if size < tail.proven:
            assert isinstance(found, StorageError)
            assert "damaged" in str(found)
            continue
        assert found.recovered.entries[-1].index == tail.promised + tail.whole_records(size)
        is_torn = size not in (tail.proven, *tail.ends)
        assert [tail.path in note for note in found.recovered.notes] == [True] * is_torn
    world.start(node_id)
    check(world)


def with_segments(is_carried: bool) -> tuple[World, str]:
    """Return a cluster and one of its followers. The newest segment of the follower has only a header, or also copied records."""
    world = world_of(segment_bytes=1)
    elect(world)
    node_id = some_follower(world)
    begin_segment(world, node_id, is_carried)
    return world, node_id


def begin_segment(world: World, node_id: str, is_carried: bool) -> None:
    write(world)  # each sync begins a new segment
    settle(world)
    if is_carried:
        crash_before_sync(world, node_id, entries=2)
        world.start(node_id)
        settle(world)


@pytest.mark.parametrize(("is_carried", "every"), [(False, EVERY_NTH_BYTE), (True, 2 * EVERY_NTH_BYTE)])
def test_a_node_with_a_torn_tail_catches_up(is_carried, every, notes):
    """The same with whole nodes: the node starts, logs what it has removed, and gets the missing entries from the leader."""
    world, node_id = with_segments(is_carried)
    tail = crash_before_sync(world, node_id)
    size, cut, refused = 0, 0, 0
    while size <= len(tail.content):
        files = world.machines[node_id].disk.files
        files.put(tail.path, tail.content[:size])
        del notes[:]
        process = world.start(node_id)
        if size < tail.proven:
            assert process is None
            assert "damaged" in world.machines[node_id].refusal
            world.machines[node_id].disk.files.put(tail.path, tail.content)
            world.start(node_id)
            refused += 1
        else:
            assert process.raft.log.last_index == tail.promised + tail.whole_records(size)
            is_torn = size not in (tail.proven, *tail.ends)
            assert [tail.path in note for note in notes] == [True] * is_torn
            cut += is_torn
        settle(world)
        begin_segment(world, node_id, is_carried)
        tail = crash_before_sync(world, node_id)
        size += every
    assert cut > 20
    assert refused > 10
    world.start(node_id)
    check(world)
